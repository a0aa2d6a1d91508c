// Starts the page, and switches between its views.

import { startCluster } from "./cluster/view.js";
import { $ } from "./dom.js";
import { startDoubleClickGuard } from "./double-clicks.js";
import { startFeed } from "./feed.js";
import { hasEdits, mayLeaveEditor, startKeys } from "./keys/view.js";
import { startLocks } from "./lists/locks.js";
import { checkForNews } from "./lists/news.js";
import { startRecent } from "./lists/recent.js";
import { startLive } from "./live.js";
import { startNavigation } from "./navigation.js";
import { checkRights, startRights } from "./rights.js";
import { startAfterSave } from "./services/after-save.js";
import { startServices } from "./services/view.js";
import { showSignInIfRequired } from "./sign-in.js";
import { startToken } from "./token.js";
import { startMasks } from "./values/masks.js";

const VIEWS = ["cluster", "keys", "recent", "locks", "services"];

startDoubleClickGuard();
startNavigation();
startToken({ hasEdits, mayLeave: mayLeaveEditor });
startRights();
startMasks();
startAfterSave();
const keys = startKeys();
startViews();
startRecent();
startLocks();
const services = startServices();
const cluster = startCluster();
const live = startLive((state) => cluster.onStale(state === "stale" ? live.lastHeard() : null));
startFeed({
  ...cluster,
  onCluster(state) {
    cluster.onCluster(state);
    keys.onCluster(state);
    services.onCluster(state);
    checkForNews(state);
    checkRights();
  },
  onResponse: live.responded,
  onFailure: live.failed,
  onPause: live.pause,
  onResume: live.resume,
});

/** Shows the view named in the URL's hash: "#cluster", "#keys", "#keys/…", "#recent", "#recent/…", "#locks" or "#services". */
function startViews() {
  const show = () => {
    const hash = location.hash.slice(1);
    const view = VIEWS.find((name) => hash === name || hash.startsWith(`${name}/`)) ?? VIEWS[0];
    const focusedView = document.activeElement?.closest("main > section");
    for (const name of VIEWS) {
      $(name).hidden = name !== view;
      if (name === view) $(`to-${name}`).setAttribute("aria-current", "page");
      else $(`to-${name}`).removeAttribute("aria-current");
    }
    showSignInIfRequired(view);
    // A link from one view to another hides itself, which would lose the focus.
    if (focusedView?.hidden) $(`${view}-title`).focus();
  };
  addEventListener("hashchange", show);
  show();
  document.querySelector("a.skip").addEventListener("click", (event) => {
    event.preventDefault(); // Keeps the hash, which selects the view.
    $("main").focus({ preventScroll: true });
  });
}
