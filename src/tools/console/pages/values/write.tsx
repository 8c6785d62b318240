/** The one path on which a page writes a key, and the display of a write that did not succeed. */
import type { ComponentChildren } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { fieldOf, type KeyState, missingKeyVersion, type SavedOutcome } from '../../messages/keys.js';
import { ConsoleApiError, messageOf, sendCommand } from '../api/http-client.js';
import { ErrorMessage } from '../components/notices.js';
import { ConflictView, type Write, type WriteConflict } from './conflict.js';

export type WriteTarget = {
  readonly bucket: string;
  readonly key: string;
  readonly field?: string | undefined;
  /** Called when a write has ended, with the outcome if it was saved. Resolves once the page shows the key's new state. */
  readonly onSettled: (saved: SavedOutcome | undefined) => Promise<void>;
};

export type Writer = {
  readonly isBusy: boolean;
  readonly conflict: WriteConflict | undefined;
  /** Does nothing while another write is in flight. */
  readonly write: (write: Write) => Promise<void>;
  /** The error or the conflict of the last write. */
  readonly status: ComponentChildren;
};

type Options = {
  /** Called when the write is saved, or the user has chosen the stored value. */
  readonly onDone?: () => void;
  /** A form stays editable during a conflict, so its present content takes the place of the write that failed. */
  readonly form?: { readonly text: () => string; readonly save: (version: string) => void };
};

function conflictOf(write: Write, current: KeyState, field: string | undefined, isRepeat: boolean): WriteConflict {
  const part = field === undefined ? current : fieldOf(current, field);
  // A new map can conflict with an existing one that lacks its field.
  const isOfKey = part === current || (write.version === missingKeyVersion && part.shown.length === 0);
  return { write, theirs: isOfKey ? current : part, field: isOfKey ? undefined : field, isRepeat };
}

export function useWrite({ bucket, key, field, onSettled }: WriteTarget, { onDone, form }: Options = {}): Writer {
  type State = { readonly isBusy?: true; readonly failure?: string; readonly conflict?: WriteConflict | undefined };
  const [state, setState] = useState<State & { readonly subject?: string }>({});
  const isSending = useRef(false);
  /** The ids of the requests that may have been applied, by their content. */
  const uncertainIds = useRef(new Map<string, string>()).current;
  const subject = JSON.stringify([key, field]);
  // The user can rename a new key after a conflict.
  const { failure, conflict }: State = state.subject === subject ? state : {};

  const send = async (write: Write): Promise<State> => {
    // The same change of another version is another write, but a counter's version changes with the first attempt.
    const content = JSON.stringify([subject, write.change, write.change.op === 'incr' || write.version]);
    const wasUncertain = uncertainIds.size > 0;
    const requestId = uncertainIds.get(content) ?? crypto.randomUUID();
    try {
      const outcome = await sendCommand('write', {
        bucket,
        key,
        field,
        version: write.version,
        requestId,
        ...write.change,
      });
      uncertainIds.clear();
      await onSettled(outcome.type === 'saved' ? outcome : undefined);
      if (outcome.type === 'conflict') return { conflict: conflictOf(write, outcome.current, field, wasUncertain) };
      onDone?.();
      return {};
    } catch (error) {
      if (!(error instanceof ConsoleApiError && error.told.happened === 'no')) uncertainIds.set(content, requestId);
      const advice = uncertainIds.has(content) ? ' It is safe to try again: the write is not applied twice.' : '';
      return { failure: messageOf(error) + advice, conflict };
    }
  };
  const write = async (nextWrite: Write): Promise<void> => {
    if (isSending.current) return;
    isSending.current = true;
    setState({ subject, conflict, isBusy: true });
    setState({ subject, ...(await send(nextWrite)) });
    isSending.current = false;
  };
  const isBusy = state.isBusy === true;
  const status = (
    <>
      {conflict === undefined ? null : (
        <ConflictView
          bucket={bucket}
          id={key}
          conflict={conflict}
          isBusy={isBusy}
          mine={form?.text() ?? conflict.write.mine}
          onOverwrite={form?.save ?? ((version) => write({ ...conflict.write, version }))}
          onKeepTheirs={() => {
            setState({});
            onDone?.();
          }}
        />
      )}
      <ErrorMessage text={failure} />
    </>
  );
  return { isBusy, conflict, write, status };
}
