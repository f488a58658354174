/**
 * Keeps the focus near an element that disappears or is disabled, such as a button that has done its job. The browser
 * would drop the focus to the top of the document.
 */
export function keepFocus() {
  let places: HTMLElement[] = []; // the focused element and its ancestors
  addEventListener("focusin", (event) => {
    places = event.composedPath().filter((target) => target instanceof HTMLElement);
  });
  addEventListener("pointerdown", (event) => {
    if (!places[0]?.contains(event.target as Node)) places = [];
  });
  new MutationObserver(() => {
    const [lost, ...ancestors] = places;
    if (!lost || (lost.isConnected && !lost.matches(":disabled"))) return;
    if (document.activeElement !== lost && document.activeElement !== document.body) return;
    const place = ancestors.find((element) => element.isConnected)!;
    const isWholePage = place.tagName === "MAIN" || !place.closest("main");
    focusPlace(isWholePage ? document.querySelector("h1") : place);
  }).observe(document.body, { subtree: true, childList: true, attributeFilter: ["disabled"] });
}

/** Focuses an element that is no control, so that Tab continues from there. */
export function focusPlace(place: HTMLElement | null) {
  if (!place) return;
  if (!place.matches("dialog, [tabindex]")) {
    place.tabIndex = -1;
    place.addEventListener("blur", () => place.removeAttribute("tabindex"), { once: true });
  }
  place.focus({ preventScroll: true });
}
