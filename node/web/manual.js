// The script of the manual. The node makes its pages and searches, so they also work without it.

const dark = matchMedia("(prefers-color-scheme: dark)");

/** Follows the choice on the page, which `src/main.tsx` saves. @returns {void} */
function chooseTheme() {
  let chosen = null;
  try {
    chosen = localStorage.getItem("logmesh.theme");
  } catch {
    // Without storage, the manual follows the system.
  }
  document.documentElement.dataset.theme = chosen ?? (dark.matches ? "dark" : "light");
}

/** @returns {void} */
function showCurrentPage() {
  const list = document.querySelector("nav");
  const link = list?.querySelector("[aria-current]");
  if (list && link instanceof HTMLElement) list.scrollTop = link.offsetTop - list.clientHeight / 2;
}

/** @param {KeyboardEvent} event @returns {void} */
function onKey(event) {
  const field = document.querySelector("input");
  if (event.key !== "/" || event.target === field) return;
  event.preventDefault();
  field?.select();
}

chooseTheme();
dark.addEventListener("change", chooseTheme);
document.addEventListener("DOMContentLoaded", showCurrentPage);
document.addEventListener("keydown", onKey);
