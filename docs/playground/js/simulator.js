// Calls the WebAssembly module. `src/lib.rs` lists its requests.

/** Compiles the module from its gzipped bytes in base64. A page that was opened as a file cannot fetch another one. */
export async function compile(base64) {
  const text = atob(base64);
  const packed = new Uint8Array(text.length);
  for (let index = 0; index < text.length; index++) {
    packed[index] = text.charCodeAt(index);
  }
  const unpacked = new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"));
  return WebAssembly.compile(await new Response(unpacked).arrayBuffer());
}

/**
 * Returns a function that answers requests, and throws if one is refused.
 * The worker gets this function as text, so it must use nothing around it.
 */
export async function connect(module) {
  const { exports } = await WebAssembly.instantiate(module);

  // A call may move the module's memory, so take the address first.
  function buffer(length) {
    const address = exports.buffer(length);
    return new Uint8Array(exports.memory.buffer, address, length);
  }
  const read = () => new TextDecoder().decode(buffer(exports.buffer_len()));

  return (request) => {
    const bytes = new TextEncoder().encode(JSON.stringify(request));
    buffer(bytes.length).set(bytes);
    try {
      exports.call();
    } catch (trap) {
      throw new Error(read() || trap.message);
    }
    const answer = JSON.parse(read());
    if (answer.error) {
      throw new Error(answer.error);
    }
    return answer;
  };
}
