import { createContext } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { useStored } from "./hooks";

const prefersDark = matchMedia("(prefers-color-scheme: dark)");

/** Whether the theme is dark, for canvases, which CSS does not repaint. */
export const DarkContext = createContext(false);

/** Follows the system's theme, unless the user has chosen the other one. */
export function useTheme() {
  // Reading `matches` on each render can make Chromium skip the change event.
  const [system, setSystem] = useState(() => prefersDark.matches);
  const [chosen, setChosen] = useStored<boolean | null>("localStorage", "dark", null);
  const dark = chosen ?? system;
  useLayoutEffect(() => {
    prefersDark.onchange = () => setSystem(prefersDark.matches);
  }, []);
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = dark ? "dark" : "light";
  }, [dark]);
  return { dark, toggle: () => setChosen(dark === system ? !dark : null) };
}
