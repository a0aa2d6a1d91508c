// The card that stands in for a view until there is a token to read it with.
//
// The card borrows the form of the header's token box, so the page has only one field for a token.
// The view is only covered, and keeps whatever the user has typed there.

import { $, setText } from "./dom.js";

/** @type {Record<string, string>} */
const TITLES = {
  keys: "Sign in to see the keys",
  recent: "Sign in to see the changes",
  locks: "Sign in to see the locks",
  services: "Sign in to see the services",
};

const card = /** @type {HTMLElement} */ ($("sign-in"));
const box = /** @type {HTMLDetailsElement} */ ($("token-box"));
const form = /** @type {HTMLElement} */ ($("token-form"));

/**
 * The views that the node has refused to fill.
 * @type {Set<string>}
 */
const refusedViews = new Set();
let currentView = "";

export function isSigningIn() {
  return !card.hidden;
}

/** @param {string} view */
export function requireSignIn(view) {
  refusedViews.add(view);
  update();
}

/** @param {string} view The view that the user has opened. */
export function showSignInIfRequired(view) {
  currentView = view;
  update();
}

export function finishSignIn() {
  const wasShown = isSigningIn();
  refusedViews.clear();
  update();
  if (wasShown) $(`${currentView}-title`)?.focus();
}

function update() {
  const isRequired = refusedViews.has(currentView);
  if (isRequired) setText("sign-in-title", TITLES[currentView]);
  if (isRequired === isSigningIn()) return;
  card.hidden = !isRequired;
  box.open = false;
  (isRequired ? card : box).append(form);
  form.classList.toggle("popup-body", !isRequired);
  $("token-use")?.classList.toggle("primary", isRequired);
  setText("token-use", isRequired ? "Sign in" : "Use");
  if (isRequired) $("token")?.focus();
}
