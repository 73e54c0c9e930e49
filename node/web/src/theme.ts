// The choice between light and dark, which the page and the manual share.

export const THEME = "logmesh.theme";
export const dark = matchMedia("(prefers-color-scheme: dark)");

export function preferredTheme(): "light" | "dark" {
  let chosen: string | null = null;
  try {
    chosen = localStorage.getItem(THEME);
  } catch {
    // Without storage, the page follows the system.
  }
  return chosen === "dark" || chosen === "light" ? chosen : dark.matches ? "dark" : "light";
}
