// Clipboard and downloads.

import { element } from "../dom.js";

/** Longest name of a downloaded file, in characters. File systems allow 255 bytes. */
const MAX_FILE_NAME = 80;
/** How long a blob URL stays valid, so that the browser can start the download. */
const KEEP_URL_MS = 10_000;

/** Throws an Error if the browser forbids copying. */
export async function copyText(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API needs HTTPS or localhost.
    if (!copyFromField(text)) throw new Error("The browser does not let this page copy. Select the text and press Ctrl+C.");
  }
}

function copyFromField(text) {
  const [field, focused] = [element("textarea", "visually-hidden"), document.activeElement];
  field.value = text;
  document.body.append(field);
  field.select();
  const isCopied = document.execCommand("copy");
  field.remove();
  focused?.focus();
  return isCopied;
}

/** Saves `bytes` as a file. A link to the node would not work, because links cannot send the token. */
export function download(key, bytes) {
  const url = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
  const link = element("a");
  [link.href, link.download] = [url, fileName(key)];
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), KEEP_URL_MS);
}

/** Returns the key's last path segment, with unsafe characters replaced. */
function fileName(key) {
  const last = key.split("/").filter((part) => part !== "").at(-1) ?? "";
  const safe = last.replace(/[^\p{L}\p{N}._ -]/gu, "_").replace(/^[. ]+/, "");
  return Array.from(safe).slice(0, MAX_FILE_NAME).join("") || "value";
}

export function toBase64(bytes) {
  let binary = "";
  for (let start = 0; start < bytes.length; start += 8192) binary += String.fromCharCode(...bytes.subarray(start, start + 8192));
  return btoa(binary);
}
