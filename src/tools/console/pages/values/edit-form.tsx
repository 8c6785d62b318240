/**
 * The form for editing a value. The write is conditional on the displayed revision, so that no concurrent write is
 * lost.
 */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyValue } from '../../messages/keys.js';
import { isApiError, messageOf, sendCommand } from '../api/http-client.js';
import { ageText } from '../quantities.js';
import { ConflictView, type EditConflict, fetchCurrentValue, isSameValue } from './conflict.js';
import { indentedJson, jsonSyntaxError } from './json-text.js';
import { JsonWarning } from './json-warning.js';
import { bytesOf, contentOf, type EditorContent, ValueField } from './value-field.js';
import { idOf, toBase64 } from './value-formats.js';

type Props = {
  readonly bucket: BucketSummary;
  /** Undefined for a new key. */
  readonly value?: KeyValue;
  /** Called with the id of the key that was written. */
  readonly onDone: (id: string) => void;
  readonly onCancel: () => void;
};

const isJson = (text: string): boolean => {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
};

export function EditForm({ bucket, value: latestValue, onDone, onCancel }: Props) {
  // The key may change during the edit. The write must refer to the value that the edit began with.
  const [value] = useState(latestValue);
  const [name, setName] = useState('');
  const [content, setContent] = useState(() => contentOf(value));
  const [ttl, setTtl] = useState('');
  const [keepsExpiry, setKeepsExpiry] = useState(true);
  const [conflict, setConflict] = useState<EditConflict>();
  const [warning, setWarning] = useState<{ readonly text: string; readonly content: EditorContent }>();
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);

  const id = value?.id ?? idOf(name);
  const activeConflict = conflict?.id === id ? conflict : undefined;
  const activeWarning = warning?.content === content ? warning.text : undefined;
  // The expiry that can be kept is that of the replaced value. With an older one, the key would vanish too early.
  const lastExpiryMs = value === undefined ? null : (activeConflict?.theirs ?? value).expiresAtMs;
  const isDeleted = activeConflict !== undefined && activeConflict.theirs === undefined;
  const hasExpired = isDeleted && lastExpiryMs !== null && lastExpiryMs <= Date.now();
  const expiresAtMs = hasExpired ? null : lastExpiryMs;

  /** Replaces `baseValue`, or creates the key if that is undefined. Shows both values if the key has changed since. */
  const write = async (bytes: Uint8Array, baseValue: KeyValue | undefined): Promise<void> => {
    // A leaderless bucket has no conditional writes, so compare first.
    if (bucket.merge !== null) {
      const theirs = await fetchCurrentValue(bucket.name, id);
      if (!isSameValue(theirs, baseValue)) return setConflict({ id, theirs });
    }
    const expiry = expiresAtMs !== null && keepsExpiry ? { expiresAtMs } : { ttl };
    const condition = { revision: baseValue?.revision ?? 0, context: baseValue?.context ?? null };
    try {
      await sendCommand('put', { bucket: bucket.name, key: id, base64: toBase64(bytes), ...condition, ...expiry });
      onDone(id);
    } catch (error) {
      if (!isApiError(error, 'CONFLICT') || typeof error.told.fields.revision !== 'number') throw error;
      setConflict({ id, theirs: await fetchCurrentValue(bucket.name, id) });
    }
  };
  const save = async ({ overwrites: shouldOverwrite = false, isWarned = false }): Promise<void> => {
    if (isBusy) return;
    setIsBusy(true);
    setFailure(undefined);
    try {
      const bytes = bytesOf(content);
      const originalValue = value?.shown[0];
      const isText = content.form === 'text';
      const problem =
        isText || originalValue?.type === 'json'
          ? jsonSyntaxError(new TextDecoder().decode(bytes), originalValue)
          : undefined;
      if (problem !== undefined && !isWarned) setWarning({ text: problem, content });
      else await write(bytes, shouldOverwrite && activeConflict !== undefined ? activeConflict.theirs : value);
    } catch (error) {
      setFailure(messageOf(error));
    }
    setIsBusy(false);
  };
  const isWarned = activeWarning !== undefined;
  return (
    <form
      class="edit"
      onSubmit={(event) => {
        event.preventDefault();
        // Overriding a conflict or a warning takes a button of its own, so that a repeated Ctrl+Enter does neither.
        void save({});
      }}
      onKeyDown={(event) => {
        if (event.key === 'Escape') onCancel();
        if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) event.currentTarget.requestSubmit();
      }}
    >
      {value === undefined ? (
        <>
          <h2>New key in {bucket.name}</h2>
          <label>
            <span>Key</span>
            <input
              class="key"
              required
              value={name}
              onInput={({ currentTarget }) => setName(currentTarget.value)}
              ref={(input) => (name === '' && document.activeElement === document.body ? input?.focus() : undefined)}
              autocapitalize="off"
              spellcheck={false}
            />
          </label>
        </>
      ) : null}
      {activeConflict === undefined ? null : (
        <ConflictView
          bucket={bucket.name}
          conflict={activeConflict}
          isNew={value === undefined}
          hasExpired={hasExpired}
          mine={content}
        />
      )}
      <ValueField content={content} onContent={setContent} hasFocus={value !== undefined} />
      {expiresAtMs === null ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={keepsExpiry}
            onChange={({ currentTarget }) => setKeepsExpiry(currentTarget.checked)}
          />
          <span>Keep the current expiry (in {ageText(expiresAtMs - Date.now())})</span>
        </label>
      )}
      {expiresAtMs !== null && keepsExpiry ? null : (
        <label>
          <span>TTL</span>
          <input
            value={ttl}
            placeholder={
              bucket.ttlMs > 0
                ? `${ageText(bucket.ttlMs)} (the bucket's default)`
                : 'No expiry. For example: 90s, 1h30m, 7d'
            }
            onInput={({ currentTarget }) => {
              setTtl(currentTarget.value);
              setKeepsExpiry(false);
            }}
          />
        </label>
      )}
      {failure === undefined ? null : (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      {isWarned ? <JsonWarning problem={activeWarning} hasIndexes={bucket.indexes.length > 0} /> : null}
      <footer class="actions">
        {activeConflict === undefined && !isWarned ? (
          <button key="save" type="submit" class="main" disabled={isBusy || id === ''} title="Ctrl+Enter">
            Save
          </button>
        ) : (
          <button
            key="override"
            type="button"
            class="caution"
            disabled={isBusy}
            onClick={() => save({ overwrites: true, isWarned })}
          >
            {activeConflict === undefined ? 'Save anyway' : isWarned ? 'Save yours anyway' : 'Save yours'}
          </button>
        )}
        {activeConflict === undefined ? null : (
          <button type="button" onClick={() => (activeConflict.theirs === undefined ? onCancel() : onDone(id))}>
            {activeConflict.theirs === undefined ? 'Leave it deleted' : 'Keep theirs'}
          </button>
        )}
        <button type="button" onClick={onCancel} title="Esc">
          Cancel
        </button>
        {content.form === 'text' && isJson(content.text) ? (
          <button type="button" onClick={() => setContent({ ...content, text: indentedJson(content.text) })}>
            Indent
          </button>
        ) : null}
      </footer>
    </form>
  );
}
