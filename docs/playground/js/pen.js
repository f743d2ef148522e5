// Draws on a canvas in CSS pixels, with the colours of the theme (`style.css`).

export class Pen {
  /** Clears the canvas, and gives it one pixel for each of the screen's. */
  constructor(canvas) {
    this.width = canvas.clientWidth;
    this.height = canvas.clientHeight;
    this.style = getComputedStyle(canvas);
    this.colours = new Map();
    canvas.width = this.width * devicePixelRatio;
    canvas.height = this.height * devicePixelRatio;
    this.context = canvas.getContext("2d");
    this.context.scale(devicePixelRatio, devicePixelRatio);
    this.context.textBaseline = "middle";
  }

  colour(name) {
    if (!this.colours.has(name)) {
      this.colours.set(name, this.style.getPropertyValue(`--${name}`));
    }
    return this.colours.get(name);
  }

  setOpacity(opacity) {
    this.context.globalAlpha = opacity;
  }

  line(points, style) {
    this.context.beginPath();
    for (const [x, y] of points) {
      this.context.lineTo(x, y);
    }
    this.stroke(style);
  }

  circle([x, y], radius, { fill, ...outline }) {
    this.context.beginPath();
    this.context.arc(x, y, radius, 0, 2 * Math.PI);
    if (fill) {
      this.context.fillStyle = this.colour(fill);
      this.context.fill();
    }
    if (outline.colour) {
      this.stroke(outline);
    }
  }

  triangle([x, y], radius, fill) {
    this.context.beginPath();
    this.context.lineTo(x, y - radius);
    this.context.lineTo(x + radius, y + radius);
    this.context.lineTo(x - radius, y + radius);
    this.context.fillStyle = this.colour(fill);
    this.context.fill();
  }

  cross([x, y], radius, style) {
    for (const slope of [1, -1]) {
      const from = [x - radius, y - slope * radius];
      const to = [x + radius, y + slope * radius];
      this.line([from, to], style);
    }
  }

  text(words, [x, y], { colour = "fg", align = "center", font = "12px sans-serif" } = {}) {
    this.context.fillStyle = this.colour(colour);
    this.context.textAlign = align;
    this.context.font = font;
    this.context.fillText(words, x, y);
  }

  stroke({ colour, width = 1, dashes = [] }) {
    this.context.strokeStyle = this.colour(colour);
    this.context.lineWidth = width;
    this.context.setLineDash(dashes);
    this.context.stroke();
  }
}

/** Fills a list with pairs of a text and a function that draws its symbol around a point. */
export function fillLegend(list, entries) {
  list.replaceChildren();
  for (const [text, drawSymbol] of entries) {
    const item = list.appendChild(document.createElement("li"));
    const canvas = item.appendChild(document.createElement("canvas"));
    canvas.ariaHidden = "true";
    item.append(text);
    const pen = new Pen(canvas);
    drawSymbol(pen, [pen.width / 2, pen.height / 2]);
  }
}

/** The symbol of a line, for a legend. */
export function lineSymbol(style) {
  return (pen, [, y]) => {
    const ends = [0, pen.width].map((x) => [x, y]);
    pen.line(ends, style);
  };
}
