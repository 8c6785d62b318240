/**
 * The form for editing a value. The write is conditional on the displayed revision, so that no concurrent write is
 * lost.
 */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyWithDisplayValues } from '../../messages/keys.js';
import { isApiError, messageOf, sendCommand } from '../api/http-client.js';
import { durationText } from '../quantities.js';
import { ConflictView, type EditConflict, fetchCurrentValue, isSameValue } from './conflict.js';
import { indentedJson, jsonSyntaxError } from './json-text.js';
import { JsonWarning } from './json-warning.js';
import { bytesOf, contentOf, type EditorContent, ValueField } from './value-field.js';
import { keyIdOf, toBase64 } from './value-formats.js';

type Props = {
  readonly bucket: BucketSummary;
  /** Undefined for a new key. */
  readonly value?: KeyWithDisplayValues;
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

/** When the written value expires: at the same time as the one that it replaces, or after a new TTL. */
function useExpiry(value: KeyWithDisplayValues | undefined, activeConflict: EditConflict | undefined) {
  const [ttl, setTtl] = useState('');
  const [keepsExpiry, setKeepsExpiry] = useState(true);
  // The expiry that can be kept is that of the replaced value. With an older one, the key would vanish too early.
  const lastExpiryMs = value === undefined ? null : (activeConflict?.theirs ?? value).expiresAtMs;
  const isDeleted = activeConflict !== undefined && activeConflict.theirs === undefined;
  const hasExpired = isDeleted && lastExpiryMs !== null && lastExpiryMs <= Date.now();
  const expiresAtMs = hasExpired ? null : lastExpiryMs;
  const fields = expiresAtMs !== null && keepsExpiry ? { expiresAtMs } : { ttl };
  return { ttl, setTtl, keepsExpiry, setKeepsExpiry, hasExpired, expiresAtMs, fields };
}

/** The state of an edit, and how it is saved. */
function useEdit({ bucket, value: latestValue, onDone }: Props) {
  // The key may change during the edit. The write must refer to the value that the edit began with.
  const [value] = useState(latestValue);
  const [name, setName] = useState('');
  const [content, setContent] = useState(() => contentOf(value));
  const [conflict, setConflict] = useState<EditConflict>();
  const [warning, setWarning] = useState<{ readonly text: string; readonly content: EditorContent }>();
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);

  const id = value?.id ?? keyIdOf(name);
  const activeConflict = conflict?.id === id ? conflict : undefined;
  const activeWarning = warning?.content === content ? warning.text : undefined;
  const expiry = useExpiry(value, activeConflict);

  /** Replaces `baseValue`, or creates the key if that is undefined. Shows both values if the key has changed since. */
  const write = async (bytes: Uint8Array, baseValue: KeyWithDisplayValues | undefined): Promise<void> => {
    // A leaderless bucket has no conditional writes, so compare first.
    if (bucket.merge !== null) {
      const theirs = await fetchCurrentValue(bucket.name, id);
      if (!isSameValue(theirs, baseValue)) return setConflict({ id, theirs });
    }
    const condition = { revision: baseValue?.revision ?? 0, context: baseValue?.context ?? null };
    try {
      await sendCommand('put', {
        bucket: bucket.name,
        key: id,
        base64: toBase64(bytes),
        ...condition,
        ...expiry.fields,
      });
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
  return {
    id,
    value,
    name,
    setName,
    content,
    setContent,
    expiry,
    activeConflict,
    activeWarning,
    failure,
    isBusy,
    save,
  };
}

function KeyField({ name, onName }: { readonly name: string; readonly onName: (name: string) => void }) {
  return (
    <label>
      <span>Key</span>
      <input
        class="key"
        required
        value={name}
        onInput={({ currentTarget }) => onName(currentTarget.value)}
        ref={(input) => (name === '' && document.activeElement === document.body ? input?.focus() : undefined)}
        autocapitalize="off"
        spellcheck={false}
      />
    </label>
  );
}

function ExpiryFields({ bucket, expiry }: { bucket: BucketSummary; expiry: ReturnType<typeof useExpiry> }) {
  const { ttl, setTtl, keepsExpiry, setKeepsExpiry, expiresAtMs } = expiry;
  return (
    <>
      {expiresAtMs === null ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={keepsExpiry}
            onChange={({ currentTarget }) => setKeepsExpiry(currentTarget.checked)}
          />
          <span>Keep the current expiry (in {durationText(expiresAtMs - Date.now())})</span>
        </label>
      )}
      {expiresAtMs !== null && keepsExpiry ? null : (
        <label>
          <span>TTL</span>
          <input
            value={ttl}
            placeholder={
              bucket.ttlMs > 0
                ? `${durationText(bucket.ttlMs)} (the bucket's default)`
                : 'No expiry. For example: 90s, 1h30m, 7d'
            }
            onInput={({ currentTarget }) => {
              setTtl(currentTarget.value);
              setKeepsExpiry(false);
            }}
          />
        </label>
      )}
    </>
  );
}

function EditActions({
  edit,
  onDone,
  onCancel,
}: Pick<Props, 'onDone' | 'onCancel'> & { edit: ReturnType<typeof useEdit> }) {
  const { id, content, setContent, activeConflict, isBusy, save } = edit;
  const isWarned = edit.activeWarning !== undefined;
  return (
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
  );
}

export function EditForm(props: Props) {
  const { bucket, onDone, onCancel } = props;
  const edit = useEdit(props);
  const { value, name, content, setContent, expiry, activeConflict, activeWarning, failure, save } = edit;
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
          <KeyField name={name} onName={edit.setName} />
        </>
      ) : null}
      {activeConflict === undefined ? null : (
        <ConflictView
          bucket={bucket.name}
          conflict={activeConflict}
          isNew={value === undefined}
          hasExpired={expiry.hasExpired}
          mine={content}
        />
      )}
      <ValueField content={content} onContent={setContent} hasFocus={value !== undefined} />
      <ExpiryFields bucket={bucket} expiry={expiry} />
      {failure === undefined ? null : (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      {activeWarning === undefined ? null : (
        <JsonWarning problem={activeWarning} hasIndexes={bucket.indexes.length > 0} />
      )}
      <EditActions edit={edit} onDone={onDone} onCancel={onCancel} />
    </form>
  );
}
