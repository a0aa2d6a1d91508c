// Says how the members' data directories are encrypted: on each card, and in a line above the cards.

import { $, addPair, element, setText } from "../dom.js";
import { setHidden } from "./focus.js";

/** @typedef {{data_key_id?: string | null, set_aside_folders?: string[]}} Status */

/**
 * Names the members that are known to be unencrypted, if any other member is encrypted.
 * @param {string[]} plainIds
 * @param {boolean} isAnyEncrypted
 */
export function showUnencrypted(plainIds, isAnyEncrypted) {
  setHidden($("unencrypted"), !isAnyEncrypted || plainIds.length === 0);
  setText("unencrypted-text", `Not encrypted, unlike other members: ${plainIds.join(", ")}.`);
}

/** Returns the element, and a function that fills it. */
export function makeDataKey() {
  const list = element("dl", "data-key");
  const id = addPair(list, "Data key");
  const aside = element("p", "set-aside");
  const root = element("div", "encryption", list, aside);

  /**
   * @param {Status | null} status What the member says about itself, if that is known.
   * @param {boolean} isShown Whether any member's data folder is encrypted.
   */
  function show(status, isShown) {
    const keyId = status?.data_key_id ?? null;
    const folders = status?.set_aside_folders;
    const names = Array.isArray(folders) ? folders.join(", ") : "";
    root.hidden = !isShown;
    if (keyId === null) setText(id, "unknown");
    else setText(id, keyId === "" ? "plain" : `${keyId} (encrypted)`);
    id.classList.toggle("plain", keyId === "");
    id.classList.toggle("unknown", keyId === null);
    setText(aside, names && `Never rewritten, so perhaps plain or under an old key: ${names}`);
  }

  return { root, show };
}
