/** The confirmation dialog for irreversible or far-reaching actions. The user confirms by typing a name. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../api/http-client.js';

type Props = {
  readonly title: string;
  readonly text: string;
  /** The name that the user must type. */
  readonly name: string;
  readonly buttonLabel: string;
  readonly onConfirm: (typedName: string) => Promise<unknown>;
  readonly onClose: () => void;
};

export function ConfirmDialog({ title, text, name, buttonLabel, onConfirm, onClose }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [typedName, setTypedName] = useState('');
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const confirm = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (typedName !== name || isBusy) return;
    setIsBusy(true);
    try {
      await onConfirm(typedName);
      onClose();
    } catch (error) {
      setFailure(messageOf(error));
      setIsBusy(false);
    }
  };
  return (
    <dialog ref={dialog} onClose={onClose} aria-label={title}>
      <form onSubmit={confirm}>
        <h2>{title}</h2>
        <p>{text}</p>
        <label>
          <span>
            Type <code>{name}</code>
          </span>
          <input
            value={typedName}
            onInput={({ currentTarget }) => setTypedName(currentTarget.value)}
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
          <button type="submit" class="danger" disabled={typedName !== name || isBusy}>
            {buttonLabel}
          </button>
        </footer>
      </form>
    </dialog>
  );
}
