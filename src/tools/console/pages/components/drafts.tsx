/** The guard of unsaved input. Whatever would remove a form with a draft asks here first. */
import { render } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';

const drafts = new Set<object>();
let pendingAnswer: Promise<boolean> | undefined;

addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.preventDefault();
});

function askToDiscard(): Promise<boolean> {
  const dialog = document.body.appendChild(document.createElement('dialog'));
  dialog.ariaLabel = 'Discard your changes?';
  // The first button gets the focus, so keys that the user is still typing cannot discard anything.
  render(
    <form method="dialog">
      <h2>Discard your changes?</h2>
      <p>What you have entered is not saved.</p>
      <footer>
        <button type="submit" class="main">
          Keep editing
        </button>
        <button type="submit" class="danger" value="discard">
          Discard
        </button>
      </footer>
    </form>,
    dialog,
  );
  dialog.showModal();
  return new Promise((resolve) =>
    dialog.addEventListener('close', () => {
      dialog.remove();
      pendingAnswer = undefined;
      resolve(dialog.returnValue === 'discard');
    }),
  );
}

function mayDiscard(hasDraft: boolean): Promise<boolean> {
  if (!hasDraft) return Promise.resolve(true);
  pendingAnswer ??= askToDiscard();
  return pendingAnswer;
}

/** Resolves with true if no form has a draft, or the user gives the drafts up. */
export const mayDiscardDrafts = (): Promise<boolean> => mayDiscard(drafts.size > 0);

export type Draft = {
  /** Asks about this draft only. */
  readonly mayDiscard: () => Promise<boolean>;
  /** Ends the guard at once, for a form that is about to navigate away. */
  readonly release: () => void;
};

/** Guards the input of a form while `hasDraft`. */
export function useDraft(hasDraft: boolean): Draft {
  const [draft] = useState<Draft>(() => ({
    mayDiscard: (): Promise<boolean> => mayDiscard(drafts.has(draft)),
    release: (): void => void drafts.delete(draft),
  }));
  useLayoutEffect(() => {
    if (hasDraft) drafts.add(draft);
    return draft.release;
  }, [hasDraft]);
  return draft;
}
