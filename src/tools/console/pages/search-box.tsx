/** A search input whose text is kept in the URL. The `/` key focuses it. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { useOnChange } from './answers.js';

const typingMs = 250;

type Props = {
  readonly label: string;
  readonly placeholder: string;
  readonly text: string;
  readonly addressOf: (text: string) => string;
  /** Called after arrow-down, once the search for the typed text has started. Returns a function that cancels it. */
  readonly focusResults?: () => () => void;
};

export function SearchBox({ label, placeholder, text, addressOf, focusResults }: Props) {
  const [typed, setTyped] = useState(text);
  const input = useRef<HTMLInputElement>(null);
  const sent = useRef<string | undefined>(undefined);
  // Follow the browser's history, but do not undo what the user has typed since the last search.
  useOnChange(text, () => {
    if (text !== sent.current) setTyped(text);
    sent.current = undefined;
  });
  const address = addressOf(typed);
  useEffect(() => {
    if (typed === text) return;
    const timer = setTimeout(() => {
      sent.current = typed;
      // Replace the URL, so that typing does not add a history entry per letter.
      location.replace(address);
    }, typingMs);
    return () => clearTimeout(timer);
  }, [typed, text, address]);
  const [isLeaving, setIsLeaving] = useState(false);
  useEffect(() => (isLeaving && typed === text ? focusResults?.() : undefined), [isLeaving, typed, text]);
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
      value={typed}
      onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      onKeyDown={(event) => {
        const isDown = event.key === 'ArrowDown' && !event.isComposing;
        if (isDown) event.preventDefault();
        setIsLeaving(isDown);
      }}
      onBlur={() => setIsLeaving(false)}
      autocapitalize="off"
      spellcheck={false}
    />
  );
}
