// The browser's Back, or a link, ends a dialog. Otherwise, it would stand over another view.

let navigations = 0;

export function startNavigation() {
  addEventListener("popstate", () => {
    navigations += 1;
    for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  });
}

/**
 * Returns a function that tells whether the user has left the place since this call.
 * A dialog that must first load something asks it before it opens.
 */
export function noticeLeaving() {
  const before = navigations;
  return () => navigations !== before;
}
