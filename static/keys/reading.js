// Reads keys and shows them in the panel.

import { readKey } from "../api.js";
import { $ } from "../dom.js";
import { linkTo } from "./link.js";
import { isNotFound, readFailure, showAtValue } from "./messages.js";
import { currentStep, inThisStep, nextStep, showSide } from "./panel.js";
import { isInTree, markSelected } from "./tree.js";
import { refreshFor } from "./updates.js";
import { isCurrentVisible, currentItem, showLoading, showNoValue, showValue } from "./value.js";

/** Delay before the loading view appears, so that quick responses cause no flicker. */
const LOADING_AFTER_MS = 200;

/** The last read. `isWaiting()` says whether the panel still waits for its response. */
let last = { key: null, byUser: false, isWaiting: () => false };
/** The last message that `read` showed. `clearMessage` leaves other messages, such as "Saved", alone. */
let lastMessage = "";

/** Returns the key that is being read or shown, or null. */
export function openKey() {
  return last.isWaiting() ? last.key : (currentItem()?.key ?? null);
}

/** Reads the open key again. While the editor is open, only marks the key as outdated. */
export async function readAgain() {
  if (openKey() === null) return;
  if (isCurrentVisible() || !$("loading").hidden) await read(openKey(), last.isWaiting() && last.byUser);
  else currentItem().isOutdated = true;
}

/** Reads a key and shows it, unless the panel has moved on (see panel.js). `byUser` also selects the key and reveals the panel. */
export async function read(key, byUser = true) {
  let isCurrent = nextStep();
  last = { key, byUser, isWaiting: () => isCurrent() };
  if (byUser) {
    showAtValue("none", (lastMessage = "Loading…"));
    linkTo(key);
    markSelected(key);
  }
  let hasSwitched = !byUser;
  const switchToPanel = () => {
    if (!hasSwitched) showSide("panel");
    hasSwitched = true;
  };
  /** Replaces the previous key with the loading view. */
  const hideOther = () => {
    if (!isCurrent()) return;
    showLoading(key);
    isCurrent = currentStep();
    switchToPanel();
  };
  if (!isCurrentVisible()) hideOther();
  const timer = setTimeout(() => isCurrentVisible() && key !== currentItem()?.key && hideOther(), LOADING_AFTER_MS);
  const show = await load(key);
  clearTimeout(timer);
  if (!isCurrent()) return;
  switchToPanel();
  show();
}

export function readIfOutdated() {
  if (currentItem()?.isOutdated) readAgain();
}

/** Ignores the response to the current read. */
export function stopReading() {
  const isReading = last.isWaiting();
  nextStep();
  if (!isReading) return;
  if (last.key === currentItem()?.key) currentItem().isOutdated = true;
  else {
    linkTo(openKey());
    markSelected(openKey());
  }
}

async function load(key) {
  try {
    const found = await readKey(key);
    return () => {
      showValue(found);
      clearMessage();
    };
  } catch (error) {
    return () => showFailure(key, error);
  }
}

/** Shows a message about the key's present state. The next read removes it. */
export function showUntilNextRead(level, text) {
  showAtValue(level, (lastMessage = text));
}

function clearMessage() {
  if ($("value-message").textContent === lastMessage) showAtValue("none", "");
}

function showFailure(key, error) {
  if (isNotFound(error)) {
    if (isInTree(key)) refreshFor(key);
    showNoValue(key, "This key does not exist.", "Create it");
    return clearMessage();
  }
  showNoValue(key, "The value could not be read.", "Try again");
  lastMessage = readFailure(
    error,
    "value",
    inThisStep(() => read(key)),
  );
  showAtValue("bad", lastMessage);
}
