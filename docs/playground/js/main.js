// Starts the playground. `docs/playground_site.py` writes `module.js`, which sets `SWIM_BUILD`.

import { Convergence } from "./convergence.js";
import { Live } from "./live.js";
import { compile, connect } from "./simulator.js";

async function start(build) {
  const module = await compile(build.module);
  const live = new Live(await connect(module), build);
  const convergence = new Convergence(module, build.real.event);

  // mdBook names its theme in a class of the root.
  const redraw = () => {
    live.drawLegends();
    convergence.draw();
  };
  new MutationObserver(redraw).observe(document.documentElement, { attributeFilter: ["class"] });
}

// mdBook turns the page at an arrow key, even on a slider.
for (const part of document.querySelectorAll(".simulator")) {
  part.addEventListener("keydown", (event) => {
    if (event.key.startsWith("Arrow")) {
      event.stopPropagation();
    }
  });
}

start(globalThis.SWIM_BUILD).catch((error) => {
  document.getElementById("pg-notice").textContent = `The playground cannot run in this browser: ${error.message}`;
  console.error(error);
});
