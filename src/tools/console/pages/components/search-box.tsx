/** A search input whose text is kept in the URL. The `/` key focuses it. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { navigationRefused } from '../address.js';
import { useOnChange } from '../api/query-hooks.js';

const debounceMs = 250;

type Props = {
  readonly label: string;
  readonly placeholder: string;
  readonly text: string;
  readonly addressOf: (text: string) => string;
  /** Called after arrow-down, once the search for the typed text has started. Returns a function that cancels it. */
  readonly focusResults?: () => () => void;
};

export function SearchBox({ label, placeholder, text, addressOf, focusResults }: Props) {
  const [draft, setDraft] = useState(text);
  const input = useRef<HTMLInputElement>(null);
  const lastSearch = useRef<string | undefined>(undefined);
  // Follow the browser's history, but do not undo what the user has typed since the last search.
  useOnChange(text, () => {
    if (text !== lastSearch.current) setDraft(text);
    lastSearch.current = undefined;
  });
  useEffect(() => {
    const reset = (): void => setDraft(text);
    addEventListener(navigationRefused, reset);
    return () => removeEventListener(navigationRefused, reset);
  }, [text]);
  const address = addressOf(draft);
  useEffect(() => {
    if (draft === text) return;
    const timer = setTimeout(() => {
      lastSearch.current = draft;
      // Replace the URL, so that typing does not add a history entry per letter.
      location.replace(address);
    }, debounceMs);
    return () => clearTimeout(timer);
  }, [draft, text, address]);
  const [isMovingToResults, setIsMovingToResults] = useState(false);
  useEffect(
    () => (isMovingToResults && draft === text ? focusResults?.() : undefined),
    [isMovingToResults, draft, text],
  );
  useEffect(() => {
    const focus = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof HTMLElement && event.target.matches('input, textarea, select');
      if (event.key !== '/' || isTyping) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener('keydown', focus);
    return () => removeEventListener('keydown', focus);
  }, []);
  return (
    <input
      ref={input}
      type="search"
      aria-label={label}
      placeholder={placeholder}
      value={draft}
      onInput={({ currentTarget }) => setDraft(currentTarget.value)}
      onKeyDown={(event) => {
        const isArrowDown = event.key === 'ArrowDown' && !event.isComposing;
        if (isArrowDown) event.preventDefault();
        setIsMovingToResults(isArrowDown);
      }}
      onBlur={() => setIsMovingToResults(false)}
      autocapitalize="off"
      spellcheck={false}
    />
  );
}
