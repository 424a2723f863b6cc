// Sets the colour scheme before the page is drawn: dark, light, or the system's.
"use strict";
{
  const THEMES = ["auto", "dark", "light"];
  const kept = () => {
    try { return localStorage.getItem("weir-theme"); } catch { return null; }
  };
  const show = (theme) => {
    document.documentElement.dataset.theme = theme;
    document.dispatchEvent(new CustomEvent("weir-theme"));
  };
  show(THEMES.includes(kept()) ? kept() : "auto");
  window.weirNextTheme = () => {
    const at = THEMES.indexOf(document.documentElement.dataset.theme);
    const next = THEMES[(at + 1) % THEMES.length];
    try { localStorage.setItem("weir-theme", next); } catch { /* The choice is lost when the page is closed. */ }
    show(next);
    return next;
  };
}
