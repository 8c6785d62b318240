/** The editor for a CRDT map: each field with the controls for its type. */
import { useState } from 'preact/hooks';
import {
  type ApplyCrdtChange,
  CounterEditor,
  type CrdtValueChange,
  FlagEditor,
  SetEditor,
  type SetMemberValue,
} from './crdt-editors.js';
import { useJsonCheck } from './json-warning.js';

type MapFieldValue = boolean | number | SetMemberValue | readonly SetMemberValue[];

function TextFieldEditor({
  value,
  applyChange,
}: {
  readonly value: string;
  readonly applyChange: ApplyCrdtChange<CrdtValueChange>;
}) {
  const [draft, setDraft] = useState(value);
  const [save, warning] = useJsonCheck(draft, value, () => applyChange({ op: 'put', text: draft }));
  return (
    <form class="actions" onSubmit={save}>
      <textarea
        aria-label="Value"
        rows={Math.min(8, value.split('\n').length)}
        value={draft}
        onInput={({ currentTarget }) => setDraft(currentTarget.value)}
      />
      <button type="submit" disabled={draft === value}>
        Save
      </button>
      {warning}
    </form>
  );
}

function FieldEditor({
  value,
  applyChange,
}: {
  readonly value: MapFieldValue;
  readonly applyChange: ApplyCrdtChange<CrdtValueChange>;
}) {
  if (typeof value === 'string') return <TextFieldEditor key={value} value={value} applyChange={applyChange} />;
  if (typeof value === 'number') return <CounterEditor data={String(value)} applyChange={applyChange} />;
  if (typeof value === 'boolean') return <FlagEditor data={String(value)} applyChange={applyChange} />;
  if ('base64' in value) return <code>{value.base64} (base64)</code>;
  return <SetEditor data={JSON.stringify(value)} applyChange={applyChange} />;
}

const fieldKinds = {
  value: { label: 'Value', toChange: (text: string): CrdtValueChange => ({ op: 'put', text }) },
  counter: { label: 'Count', toChange: (text: string): CrdtValueChange => ({ op: 'incr', by: Number(text) }) },
  set: { label: 'First member', toChange: (member: string): CrdtValueChange => ({ op: 'add', member }) },
  flag: { label: undefined, toChange: (): CrdtValueChange => ({ op: 'enable' }) },
} as const;

/** The form for adding a field. */
export function NewFieldForm({ applyChange }: { readonly applyChange: ApplyCrdtChange }) {
  const [kind, setKind] = useState<keyof typeof fieldKinds>('value');
  const [field, setField] = useState('');
  const [draft, setDraft] = useState('');
  const { label, toChange } = fieldKinds[kind];
  const [save, warning] = useJsonCheck(kind === 'value' ? draft : '', undefined, async () => {
    await applyChange({ ...toChange(draft), field });
    setField('');
    setDraft('');
  });
  return (
    <form class="actions" onSubmit={save}>
      <input
        aria-label="New field"
        placeholder="New field"
        required
        value={field}
        onInput={({ currentTarget }) => setField(currentTarget.value)}
      />
      <select
        aria-label="Kind"
        value={kind}
        onChange={({ currentTarget }) => setKind(currentTarget.value as keyof typeof fieldKinds)}
      >
        {Object.keys(fieldKinds).map((fieldKind) => (
          <option key={fieldKind}>{fieldKind}</option>
        ))}
      </select>
      {label === undefined ? null : (
        <input
          aria-label={label}
          placeholder={label}
          value={draft}
          onInput={({ currentTarget }) => setDraft(currentTarget.value)}
        />
      )}
      <button type="submit">Add</button>
      {warning}
    </form>
  );
}

export function MapEditor({ data, applyChange }: { readonly data: string; readonly applyChange: ApplyCrdtChange }) {
  const fields = Object.entries(JSON.parse(data) as Readonly<Record<string, MapFieldValue>>);
  return (
    <>
      <dl class="fields">
        {fields.map(([field, value]) => (
          <div key={field}>
            <dt class="key">
              {field}
              <button type="button" aria-label={`Remove ${field}`} onClick={() => applyChange({ op: 'drop', field })}>
                ×
              </button>
            </dt>
            <dd>
              <FieldEditor value={value} applyChange={(fieldChange) => applyChange({ ...fieldChange, field })} />
            </dd>
          </div>
        ))}
      </dl>
      <NewFieldForm applyChange={applyChange} />
    </>
  );
}
