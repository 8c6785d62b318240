/**
 * The form for editing a value. The write is conditional on the displayed revision, so that no concurrent write is
 * lost.
 */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyValue } from '../messages/keys.js';
import { messageOf, order, Refused } from './http-client.js';
import { indentedJson } from './json-text.js';
import { ageText } from './quantities.js';
import { bytesOf, contentOf, ValueField } from './value-field.js';
import { toBase64 } from './value-forms.js';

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

function conflictText(revision: number, isNew: boolean): string {
  if (revision === 0) return 'It was deleted meanwhile';
  return isNew ? 'There is such a key already' : `Somebody was quicker: it has revision ${revision} now`;
}

export function EditForm({ bucket, value, onDone, onCancel }: Props) {
  const [name, setName] = useState('');
  const [content, setContent] = useState(() => contentOf(value));
  const [ttl, setTtl] = useState('');
  const [staysSo, setStaysSo] = useState(true);
  const [base, setBase] = useState(value?.revision ?? 0);
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);
  const expiresAtMs = value?.expiresAtMs ?? null;

  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (isBusy) return;
    setIsBusy(true);
    try {
      const which = value === undefined ? { name } : { key: value.id, context: value.context };
      const life = expiresAtMs !== null && staysSo ? { expiresAtMs } : { ttl };
      const { id } = await order('put', {
        ...{ bucket: bucket.name, revision: base, base64: toBase64(bytesOf(content)) },
        ...which,
        ...life,
      });
      onDone(id);
    } catch (error) {
      setIsBusy(false);
      const found = error instanceof Refused && error.code === 'CONFLICT' ? error.told.fields.revision : undefined;
      if (typeof found !== 'number') return setFailure(messageOf(error));
      setBase(found);
      setFailure(
        `${conflictText(found, value === undefined)}. Nothing was written. Save again to write yours all the same.`,
      );
    }
  };
  return (
    <form
      class="edit"
      onSubmit={save}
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
      <ValueField content={content} onContent={setContent} hasFocus={value !== undefined} />
      {expiresAtMs === null ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={staysSo}
            onChange={({ currentTarget }) => setStaysSo(currentTarget.checked)}
          />
          <span>It still expires in {ageText(expiresAtMs - Date.now())}</span>
        </label>
      )}
      {expiresAtMs !== null && staysSo ? null : (
        <label>
          <span>Time to live</span>
          <input
            value={ttl}
            placeholder={
              bucket.ttlMs > 0
                ? `${ageText(bucket.ttlMs)}, as the bucket has it`
                : 'none: it stays. Else 90s, 1h30m, 7d'
            }
            onInput={({ currentTarget }) => setTtl(currentTarget.value)}
          />
        </label>
      )}
      {failure === undefined ? null : (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      <footer class="actions">
        <button type="submit" class="main" disabled={isBusy || (value === undefined && name === '')} title="Ctrl+Enter">
          Save
        </button>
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
