import { useLayoutEffect, useState } from "preact/hooks";

const storageKey = "shardstream-theme";

export function ThemeSwitch() {
  const [theme, setTheme] = useState(localStorage.getItem(storageKey) ?? "system");
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem(storageKey, theme);
  }, [theme]);
  return (
    <select aria-label="Theme" value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
      <option value="system">System theme</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  );
}
