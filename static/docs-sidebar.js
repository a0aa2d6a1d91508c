// The sidebar of the pages under /docs is longer than the window. This scrolls it to the current page.

const sidebar = /** @type {HTMLElement} */ (document.querySelector("nav"));
const current = /** @type {HTMLElement} */ (sidebar.querySelector("li:has(> [aria-current])"));

// The item includes the page's sections. If they fit already, the sidebar stays where it is.
if (current.offsetTop + current.offsetHeight > sidebar.clientHeight) {
  sidebar.scrollTop = current.offsetTop - sidebar.clientHeight / 4;
}
