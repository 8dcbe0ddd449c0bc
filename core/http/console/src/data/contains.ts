// SQLite's lower() and LIKE know the case of ASCII letters only, but GLOB's sets take any letter.

/** Letters that are not the upper or lower case of their own counterpart. */
const IRREGULAR = [..."ςẞİıſµ"];

const fold = (letter: string) => letter.toLowerCase().replace("i\u0307", "i").toUpperCase();

function anyCase(letter: string): string {
  const candidates = [letter, letter.toLowerCase(), fold(letter), fold(letter).toLowerCase()];
  const forms = [...new Set([...candidates, ...IRREGULAR])].filter(
    (form) => [...form].length === 1 && fold(form) === fold(letter),
  );
  return forms.length > 1 || "*?[".includes(letter) ? `[${forms.join("")}]` : letter;
}

/** GLOB patterns for text that contains `text` in any case, with composed or separate accents. */
export const containsPatterns = (text: string) =>
  [...new Set([text, text.normalize("NFC"), text.normalize("NFD")])].map(
    (form) => `*${Array.from(form, anyCase).join("")}*`,
  );
