// The pages under /docs: gives each block of code, but not its output, a button that copies it.

import { element, setText } from "./dom.js";
import { copyText } from "./keys/copy.js";

/** How long the button says what has happened. */
const SHOWN_MS = 2000;

for (const block of document.querySelectorAll(".code:not(.output)")) {
  const button = element("button", "quiet small", "Copy");
  button.type = "button";
  button.setAttribute("aria-live", "polite");
  button.addEventListener("click", () => copy(block, button));
  block.querySelector("figcaption").append(button);
}

async function copy(block, button) {
  try {
    // Without the last line end, a terminal waits for Enter before it runs the command.
    await copyText(block.querySelector("code").textContent.trimEnd());
    setText(button, "Copied");
  } catch (error) {
    setText(button, error.message);
  }
  setTimeout(() => setText(button, "Copy"), SHOWN_MS);
}
