/**
 * The form for editing a value. The write is conditional on the displayed revision, so that no concurrent write is
 * lost.
 */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyValue } from '../messages/keys.js';
import { BothValues, type Conflict, currentValue, isSameValue } from './conflict.js';
import { isRefusal, messageOf, order } from './http-client.js';
import { brokenJson, indentedJson } from './json-text.js';
import { JsonWarning } from './json-warning.js';
import { ageText } from './quantities.js';
import { bytesOf, type Content, contentOf, ValueField } from './value-field.js';
import { idOf, toBase64 } from './value-forms.js';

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

export function EditForm({ bucket, value: newest, onDone, onCancel }: Props) {
  // The key may change during the edit. The write must refer to the value that the edit began with.
  const [value] = useState(newest);
  const [name, setName] = useState('');
  const [content, setContent] = useState(() => contentOf(value));
  const [ttl, setTtl] = useState('');
  const [staysSo, setStaysSo] = useState(true);
  const [conflict, setConflict] = useState<Conflict>();
  const [warning, setWarning] = useState<{ readonly text: string; readonly content: Content }>();
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);

  const id = value?.id ?? idOf(name);
  const shownConflict = conflict?.id === id ? conflict : undefined;
  const shownWarning = warning?.content === content ? warning.text : undefined;
  // The expiry that can be kept is that of the replaced value. With an older one, the key would vanish too early.
  const lastExpiryMs = value === undefined ? null : (shownConflict?.theirs ?? value).expiresAtMs;
  const isGone = shownConflict !== undefined && shownConflict.theirs === undefined;
  const hasExpired = isGone && lastExpiryMs !== null && lastExpiryMs <= Date.now();
  const expiresAtMs = hasExpired ? null : lastExpiryMs;

  /** Replaces `base`, or creates the key if that is undefined. Shows both values if the key has changed since. */
  const write = async (bytes: Uint8Array, base: KeyValue | undefined): Promise<void> => {
    // A leaderless bucket has no conditional writes, so compare first.
    if (bucket.merge !== null) {
      const theirs = await currentValue(bucket.name, id);
      if (!isSameValue(theirs, base)) return setConflict({ id, theirs });
    }
    const life = expiresAtMs !== null && staysSo ? { expiresAtMs } : { ttl };
    const condition = { revision: base?.revision ?? 0, context: base?.context ?? null };
    try {
      await order('put', { bucket: bucket.name, key: id, base64: toBase64(bytes), ...condition, ...life });
      onDone(id);
    } catch (error) {
      if (!isRefusal(error, 'CONFLICT') || typeof error.told.fields.revision !== 'number') throw error;
      setConflict({ id, theirs: await currentValue(bucket.name, id) });
    }
  };
  const save = async ({ overwrites = false, isWarned = false }): Promise<void> => {
    if (isBusy) return;
    setIsBusy(true);
    setFailure(undefined);
    try {
      const bytes = bytesOf(content);
      const before = value?.shown[0];
      const isTyped = content.form === 'text';
      const problem =
        isTyped || before?.type === 'json' ? brokenJson(new TextDecoder().decode(bytes), before) : undefined;
      if (problem !== undefined && !isWarned) setWarning({ text: problem, content });
      else await write(bytes, overwrites && shownConflict !== undefined ? shownConflict.theirs : value);
    } catch (error) {
      setFailure(messageOf(error));
    }
    setIsBusy(false);
  };
  const isWarned = shownWarning !== undefined;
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
      {shownConflict === undefined ? null : (
        <BothValues
          bucket={bucket.name}
          conflict={shownConflict}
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
            checked={staysSo}
            onChange={({ currentTarget }) => setStaysSo(currentTarget.checked)}
          />
          <span>Keep the current expiry (in {ageText(expiresAtMs - Date.now())})</span>
        </label>
      )}
      {expiresAtMs !== null && staysSo ? null : (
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
              setStaysSo(false);
            }}
          />
        </label>
      )}
      {failure === undefined ? null : (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      {isWarned ? <JsonWarning problem={shownWarning} hasIndexes={bucket.indexes.length > 0} /> : null}
      <footer class="actions">
        {shownConflict === undefined && !isWarned ? (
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
            {shownConflict === undefined ? 'Save anyway' : isWarned ? 'Save yours anyway' : 'Save yours'}
          </button>
        )}
        {shownConflict === undefined ? null : (
          <button type="button" onClick={() => (shownConflict.theirs === undefined ? onCancel() : onDone(id))}>
            {shownConflict.theirs === undefined ? 'Leave it deleted' : 'Keep theirs'}
          </button>
        )}
        <button type="button" onClick={onCancel} title="Esc">
          Cancel
        </button>
        {content.form === 'text' && isJson(content.typed) ? (
          <button type="button" onClick={() => setContent({ ...content, typed: indentedJson(content.typed) })}>
            Indent
          </button>
        ) : null}
      </footer>
    </form>
  );
}
