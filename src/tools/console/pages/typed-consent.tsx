/** The confirmation dialog for irreversible or far-reaching actions. The user confirms by typing a name. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from './http-client.js';

type Props = {
  readonly title: string;
  readonly text: string;
  /** The name that the user must type. */
  readonly name: string;
  readonly button: string;
  readonly onConsent: (typed: string) => Promise<unknown>;
  readonly onClose: () => void;
};

export function TypedConsent({ title, text, name, button, onConsent, onClose }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [typed, setTyped] = useState('');
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const consent = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (typed !== name || isBusy) return;
    setIsBusy(true);
    try {
      await onConsent(typed);
      onClose();
    } catch (error) {
      setFailure(messageOf(error));
      setIsBusy(false);
    }
  };
  return (
    <dialog ref={dialog} onClose={onClose} aria-label={title}>
      <form onSubmit={consent}>
        <h2>{title}</h2>
        <p>{text}</p>
        <label>
          <span>
            Type <code>{name}</code>
          </span>
          <input
            value={typed}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
          />
        </label>
        {failure === undefined ? null : <p class="failure">{failure}</p>}
        <footer>
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class="danger" disabled={typed !== name || isBusy}>
            {button}
          </button>
        </footer>
      </form>
    </dialog>
  );
}
