/** The editor for a CRDT map: each field with the controls for its type. */
import { useState } from 'preact/hooks';
import { useJsonCheck } from './json-warning.js';
import { type Change, Counter, Flag, type Member, MemberSet, type PartChange } from './merging-parts.js';

type Field = boolean | number | Member | readonly Member[];

function Text({ value, change }: { readonly value: string; readonly change: Change<PartChange> }) {
  const [typed, setTyped] = useState(value);
  const [save, warning] = useJsonCheck(typed, value, () => change({ op: 'put', text: typed }));
  return (
    <form class="actions" onSubmit={save}>
      <textarea
        aria-label="Value"
        rows={Math.min(8, value.split('\n').length)}
        value={typed}
        onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      />
      <button type="submit" disabled={typed === value}>
        Save
      </button>
      {warning}
    </form>
  );
}

function Part({ value, change }: { readonly value: Field; readonly change: Change<PartChange> }) {
  if (typeof value === 'string') return <Text key={value} value={value} change={change} />;
  if (typeof value === 'number') return <Counter data={String(value)} change={change} />;
  if (typeof value === 'boolean') return <Flag data={String(value)} change={change} />;
  if ('base64' in value) return <code>{value.base64} (base64)</code>;
  return <MemberSet data={JSON.stringify(value)} change={change} />;
}

const kinds = {
  value: { label: 'Value', fields: (text: string): PartChange => ({ op: 'put', text }) },
  counter: { label: 'Count', fields: (text: string): PartChange => ({ op: 'incr', by: Number(text) }) },
  set: { label: 'First member', fields: (member: string): PartChange => ({ op: 'add', member }) },
  flag: { label: undefined, fields: (): PartChange => ({ op: 'enable' }) },
} as const;

/** The form for adding a field. */
export function NewField({ change }: { readonly change: Change }) {
  const [kind, setKind] = useState<keyof typeof kinds>('value');
  const [field, setField] = useState('');
  const [typed, setTyped] = useState('');
  const { label, fields } = kinds[kind];
  const [save, warning] = useJsonCheck(kind === 'value' ? typed : '', undefined, async () => {
    await change({ ...fields(typed), field });
    setField('');
    setTyped('');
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
        onChange={({ currentTarget }) => setKind(currentTarget.value as keyof typeof kinds)}
      >
        {Object.keys(kinds).map((each) => (
          <option key={each}>{each}</option>
        ))}
      </select>
      {label === undefined ? null : (
        <input
          aria-label={label}
          placeholder={label}
          value={typed}
          onInput={({ currentTarget }) => setTyped(currentTarget.value)}
        />
      )}
      <button type="submit">Add</button>
      {warning}
    </form>
  );
}

export function MapValue({ data, change }: { readonly data: string; readonly change: Change }) {
  const fields = Object.entries(JSON.parse(data) as Readonly<Record<string, Field>>);
  return (
    <>
      <dl class="fields">
        {fields.map(([field, value]) => (
          <div key={field}>
            <dt class="key">
              {field}
              <button type="button" aria-label={`Remove ${field}`} onClick={() => change({ op: 'drop', field })}>
                ×
              </button>
            </dt>
            <dd>
              <Part value={value} change={(order) => change({ ...order, field })} />
            </dd>
          </div>
        ))}
      </dl>
      <NewField change={change} />
    </>
  );
}
