/** Displays, edits and creates the CRDT values of leaderless buckets: counters, sets, flags and maps. */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyWithDisplayValues } from '../../messages/keys.js';
import type { CrdtChange } from '../../messages/requests.js';
import { messageOf, queryUrlOf, sendCommand } from '../api/http-client.js';
import { type ApplyCrdtChange, CounterEditor, FlagEditor, SetEditor } from './crdt-editors.js';
import { MapEditor, NewFieldForm } from './map-value.js';
import { ValueView } from './value-view.js';

type Props = { readonly bucket: BucketSummary; readonly value: KeyWithDisplayValues; readonly onDone: () => void };
const editors = { counter: CounterEditor, set: SetEditor, flag: FlagEditor, map: MapEditor };

export function CrdtValue({ bucket, value, onDone }: Props) {
  const [failure, setFailure] = useState<string>();
  const [displayValue] = value.shown;
  const Editor = editors[bucket.merge as keyof typeof editors];
  if (displayValue === undefined) return null;
  if (Editor === undefined || displayValue.isCut) {
    return <ValueView value={displayValue} downloadUrl={queryUrlOf('file', { bucket: bucket.name, key: value.id })} />;
  }
  const applyChange: ApplyCrdtChange = async (fields) => {
    try {
      await sendCommand('merge', { bucket: bucket.name, key: value.id, ...fields });
      setFailure(undefined);
      onDone();
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <>
      <Editor data={displayValue.data} applyChange={applyChange} />
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </>
  );
}

type InitialValue = {
  /** The label of the input for the initial value. Absent if the type needs no input. */
  readonly label?: string;
  readonly toChange: (value: string) => CrdtChange;
};

const initialValues: Readonly<Record<string, InitialValue>> = {
  counter: { label: 'Count', toChange: (value) => ({ op: 'incr', by: Number(value) }) },
  set: { label: 'First member', toChange: (member) => ({ op: 'add', member }) },
  flag: { toChange: () => ({ op: 'enable' }) },
};

/** Returns whether a new key in this bucket is created by a CRDT operation instead of a put. */
export const isCreatedByCrdtOperation = ({ merge }: BucketSummary): boolean =>
  merge !== null && (merge === 'map' || merge in initialValues);

type NewKeyProps = {
  readonly bucket: BucketSummary;
  readonly onDone: (id: string) => void;
  readonly onCancel: () => void;
};

/** The form for a new map, which is created with its first field. */
function NewMap({ bucket, onDone, onCancel }: NewKeyProps) {
  const [name, setName] = useState('');
  const [failure, setFailure] = useState<string>();
  const createMap: ApplyCrdtChange = async (fields) => {
    try {
      if (name === '') throw new Error('Enter a key.');
      onDone((await sendCommand('merge', { bucket: bucket.name, name, ...fields })).id);
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <div class="edit">
      <h2>New key in {bucket.name}</h2>
      <label>
        <span>Key</span>
        <input class="key" value={name} onInput={({ currentTarget }) => setName(currentTarget.value)} />
      </label>
      <NewFieldForm applyChange={createMap} />
      {failure === undefined ? null : <p class="failure">{failure}</p>}
      <footer class="actions">
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
      </footer>
    </div>
  );
}

export const NewCrdtKey = (props: NewKeyProps) =>
  props.bucket.merge === 'map' ? <NewMap {...props} /> : <NewSimpleCrdt {...props} />;

function NewSimpleCrdt({ bucket, onDone, onCancel }: NewKeyProps) {
  const [name, setName] = useState('');
  const [value, setValue] = useState('');
  const [failure, setFailure] = useState<string>();
  const { label, toChange } = initialValues[bucket.merge as string] as InitialValue;
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      const { id } = await sendCommand('merge', { bucket: bucket.name, name, ...toChange(value) });
      onDone(id);
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <form class="edit" onSubmit={save}>
      <h2>New key in {bucket.name}</h2>
      <label>
        <span>Key</span>
        <input class="key" required value={name} onInput={({ currentTarget }) => setName(currentTarget.value)} />
      </label>
      {label === undefined ? null : (
        <label>
          <span>{label}</span>
          <input required value={value} onInput={({ currentTarget }) => setValue(currentTarget.value)} />
        </label>
      )}
      {failure === undefined ? null : <p class="failure">{failure}</p>}
      <footer class="actions">
        <button type="submit" class="main">
          {label === undefined ? 'Enable' : 'Save'}
        </button>
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
      </footer>
    </form>
  );
}
