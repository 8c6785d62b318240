/** The form that replaces a value, or creates a key or a field of any kind. */
import { useState } from 'preact/hooks';
import type { BucketSummary, FieldState, ValueKind } from '../../messages/keys.js';
import { messageOf } from '../api/http-client.js';
import { useDraft } from '../components/drafts.js';
import { ErrorMessage } from '../components/notices.js';
import { durationText } from '../quantities.js';
import type { Write } from './conflict.js';
import { indentedJson, indentIfJson, jsonSyntaxError } from './json-text.js';
import { bytesOf, contentOf, displayTextOf, type EditorContent, ValueField } from './value-field.js';
import { keyIdOf, textToBase64 } from './value-formats.js';
import { useWrite, type WriteTarget } from './write.js';

type Props = {
  readonly bucket: BucketSummary;
  /** Its `key` is empty for a new key. */
  readonly target: WriteTarget;
  /** What is replaced. If its kind is `map`, the form adds a field. */
  readonly value: FieldState & { readonly expiresAtMs?: number | null };
  /** Called with the id of the key, or without one if the user cancels. */
  readonly onClose: (id?: string) => void;
};

type Inputs = {
  readonly keyName: string;
  readonly fieldName: string;
  readonly kind: Exclude<ValueKind, 'map'>;
  readonly content: EditorContent;
  /** The count of a counter, or the first member of a set. */
  readonly operand: string;
  /** Undefined keeps the key's TTL. */
  readonly ttl: string | undefined;
};

const operandLabels = { value: undefined, counter: 'Count', set: 'First member', flag: undefined };

/** Throws an error with a message for the user if an input is invalid. */
function writeOf({ kind, content, operand, ttl }: Inputs): Omit<Write, 'version'> {
  switch (kind) {
    case 'value':
      return { change: { op: 'put', base64: bytesOf(content).toBase64(), ttl }, mine: displayTextOf(content) };
    case 'counter':
      if (!/^\s*[+-]?\d+\s*$/.test(operand)) throw new Error('The count must be an integer.');
      return { change: { op: 'incr', by: Number(operand) }, mine: `Add ${operand}` };
    case 'set':
      return { change: { op: 'add', base64: textToBase64(operand) }, mine: `Add ${operand}` };
    case 'flag':
      return { change: { op: 'enable' }, mine: 'on' };
  }
}

function textOf(inputs: Inputs): string {
  try {
    return writeOf(inputs).mine;
  } catch (error) {
    return messageOf(error);
  }
}

/** The state of the form, and how it is saved. */
function useEdit({ target, value: latestValue, onClose }: Props) {
  // The key may change during the edit. The write must refer to the value that the edit began with.
  const [value] = useState(latestValue);
  const [initialInputs] = useState<Inputs>(() => ({
    keyName: '',
    fieldName: '',
    kind: value.kind === 'map' ? 'value' : value.kind,
    content: contentOf(value.shown),
    operand: '',
    ttl: undefined,
  }));
  const [inputs, setInputs] = useState(initialInputs);
  const [problem, setProblem] = useState<{ invalid?: string; json?: string; version?: string; inputs: Inputs }>();
  const hasDraft = inputs !== initialInputs;
  const draft = useDraft(hasDraft);
  const key = target.key || keyIdOf(inputs.keyName);
  const field = value.kind === 'map' ? inputs.fieldName : target.field;
  const close = (id?: string): void => {
    draft.release();
    onClose(id);
  };
  const writer = useWrite(
    { ...target, key, field },
    { onDone: () => close(key), form: { text: () => textOf(inputs), save } },
  );
  const activeProblem = problem?.inputs === inputs ? problem : undefined;
  function save(version: string, isWarned = false): void {
    try {
      const { content, kind } = inputs;
      const isChecked = kind === 'value' && !isWarned && (content.form === 'text' || value.shown[0]?.type === 'json');
      const json = isChecked ? jsonSyntaxError(new TextDecoder().decode(bytesOf(content)), value.shown[0]) : undefined;
      setProblem(json === undefined ? undefined : { json, version, inputs });
      if (json === undefined) void writer.write({ ...writeOf(inputs), version });
    } catch (error) {
      setProblem({ invalid: messageOf(error), inputs });
    }
  }
  const cancel = async (): Promise<void> => {
    if (await draft.mayDiscard()) close();
  };
  const update = (changed: Partial<Inputs>): void => setInputs((previous) => ({ ...previous, ...changed }));
  return { value, inputs, hasDraft, update, writer, problem: activeProblem, save, cancel };
}

type Edit = ReturnType<typeof useEdit>;

function TextInput({ label, name, edit }: { label: string; name: 'keyName' | 'fieldName' | 'operand'; edit: Edit }) {
  const text = edit.inputs[name];
  return (
    <label>
      <span>{label}</span>
      <input
        class="key"
        required
        value={text}
        onInput={({ currentTarget }) => edit.update({ [name]: currentTarget.value })}
        ref={(input) =>
          name === 'keyName' && text === '' && document.activeElement === document.body ? input?.focus() : undefined
        }
        autocapitalize="off"
        spellcheck={false}
      />
    </label>
  );
}

function KindSelect({ edit: { inputs, update } }: { edit: Edit }) {
  return (
    <select
      aria-label="Kind"
      value={inputs.kind}
      onChange={({ currentTarget }) => update({ kind: currentTarget.value as Inputs['kind'] })}
    >
      {Object.keys(operandLabels).map((kind) => (
        <option key={kind}>{kind}</option>
      ))}
    </select>
  );
}

/** `value` is the key's latest state, because that is the one whose TTL a write would keep. */
function ExpiryFields({ bucket, value, edit }: Pick<Props, 'bucket' | 'value'> & { edit: Edit }) {
  const { ttl } = edit.inputs;
  const { expiresAtMs = null, shown } = edit.writer.conflict?.theirs ?? value;
  const defaultText =
    bucket.ttlMs > 0
      ? `${durationText(bucket.ttlMs)} (the bucket's default)`
      : 'No expiry. For example: 90s, 1h30m, 7d';
  return (
    <>
      {expiresAtMs === null ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={ttl === undefined}
            onChange={({ currentTarget }) => edit.update({ ttl: currentTarget.checked ? undefined : '' })}
          />
          <span>Keep the time to live (expires in {durationText(expiresAtMs - Date.now())})</span>
        </label>
      )}
      {expiresAtMs !== null && ttl === undefined ? null : (
        <label>
          <span>TTL</span>
          <input
            value={ttl ?? ''}
            placeholder={shown.length > 0 && ttl === undefined ? 'Unchanged. For example: 90s, 1h30m, 7d' : defaultText}
            onInput={({ currentTarget: { value: text } }) =>
              edit.update({ ttl: text === '' && expiresAtMs === null ? undefined : text })
            }
          />
        </label>
      )}
    </>
  );
}

function EditActions({ bucket, label, edit }: { bucket: BucketSummary; label: string; edit: Edit }) {
  const { inputs, update, writer, problem, save, cancel } = edit;
  const { content } = inputs;
  const { json, version = '' } = problem ?? {};
  return (
    <>
      <ErrorMessage text={problem?.invalid} />
      {json === undefined ? null : (
        <p class="warning" role="alert">
          <b>This is not valid JSON, and was not saved.</b> {json}.
          {bucket.indexes.length > 0 ? ' Indexes on JSON fields would not find the key.' : ''}
        </p>
      )}
      {writer.status}
      <footer class="actions">
        {json === undefined ? null : (
          <button type="button" class="caution" onClick={() => save(version, true)}>
            Save anyway
          </button>
        )}
        {json === undefined && writer.conflict === undefined ? (
          <button type="submit" class="main" aria-disabled={writer.isBusy} title="Ctrl+Enter">
            {label}
          </button>
        ) : null}
        {writer.conflict === undefined ? (
          <button type="button" onClick={cancel} title="Esc">
            Cancel
          </button>
        ) : null}
        {content.form === 'text' && indentIfJson(content.text) !== content.text ? (
          <button type="button" onClick={() => update({ content: { ...content, text: indentedJson(content.text) } })}>
            Indent
          </button>
        ) : null}
      </footer>
    </>
  );
}

export function EditForm(props: Props) {
  const { bucket, target } = props;
  const edit = useEdit(props);
  const { value, inputs, update, writer } = edit;
  const [isNewKey, isNewField] = [target.key === '', value.kind === 'map'];
  const operandLabel = operandLabels[inputs.kind];
  // Below the fields of a map, the form is a single input until it is used.
  const isCollapsed = isNewField && !isNewKey && !edit.hasDraft;
  return (
    <form
      class="edit"
      onSubmit={(event) => {
        event.preventDefault();
        // Overriding a conflict or a warning takes a button of its own, so that a repeated Ctrl+Enter does neither.
        edit.save(value.version);
      }}
      onKeyDown={(event) => {
        if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) event.currentTarget.requestSubmit();
        if (event.key !== 'Escape' || event.isComposing) return;
        // The key would also close the question that it opens.
        event.preventDefault();
        void edit.cancel();
      }}
    >
      {isNewKey ? <h2>New key in {bucket.name}</h2> : null}
      {isNewKey ? <TextInput label="Key" name="keyName" edit={edit} /> : null}
      {isNewField ? <TextInput label="New field" name="fieldName" edit={edit} /> : null}
      {isCollapsed ? null : (
        <>
          {isNewField ? <KindSelect edit={edit} /> : null}
          {operandLabel === undefined ? null : <TextInput label={operandLabel} name="operand" edit={edit} />}
          {inputs.kind === 'value' ? (
            <ValueField
              content={inputs.content}
              onContent={(content) => update({ content })}
              hasFocus={value.shown.length > 0}
              isReadOnly={writer.isBusy}
            />
          ) : null}
          {inputs.kind === 'value' && bucket.merge !== 'map' ? (
            <ExpiryFields bucket={bucket} value={props.value} edit={edit} />
          ) : null}
          <EditActions bucket={bucket} label={isNewField && !isNewKey ? 'Add' : 'Save'} edit={edit} />
        </>
      )}
    </form>
  );
}
