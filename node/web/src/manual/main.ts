// The script of the manual. The node makes its pages and searches, so they also work without it.

import { dark, preferredTheme } from "../theme";

function chooseTheme(): void {
  document.documentElement.dataset.theme = preferredTheme();
}

function showCurrentPage(): void {
  const [list, link] = ["nav", "nav [aria-current]"].map(selector => document.querySelector<HTMLElement>(selector));
  if (list && link) list.scrollTop = link.offsetTop - list.clientHeight / 2;
}

function onKey(event: KeyboardEvent): void {
  const field = document.querySelector("input");
  if (event.key !== "/" || event.target === field) return;
  event.preventDefault();
  field?.select();
}

chooseTheme();
dark.addEventListener("change", chooseTheme);
document.addEventListener("DOMContentLoaded", showCurrentPage);
document.addEventListener("keydown", onKey);
