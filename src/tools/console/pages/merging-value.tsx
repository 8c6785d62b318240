/** Displays, edits and creates the CRDT values of leaderless buckets: counters, sets, flags and maps. */
import { useState } from 'preact/hooks';
import type { BucketSummary, KeyValue } from '../messages/keys.js';
import type { MergeChange } from '../messages/requests.js';
import { messageOf, order, pathOf } from './http-client.js';
import { MapValue, NewField } from './map-value.js';
import { type Change, Counter, Flag, MemberSet } from './merging-parts.js';
import { Value } from './shown-value.js';

type Props = { readonly bucket: BucketSummary; readonly value: KeyValue; readonly onDone: () => void };
const parts = { counter: Counter, set: MemberSet, flag: Flag, map: MapValue };

export function MergingValue({ bucket, value, onDone }: Props) {
  const [failure, setFailure] = useState<string>();
  const [shown] = value.shown;
  const Part = parts[bucket.merge as keyof typeof parts];
  if (shown === undefined) return null;
  if (Part === undefined || shown.isCut) {
    return <Value value={shown} file={pathOf('file', { bucket: bucket.name, key: value.id })} />;
  }
  const change: Change = async (fields) => {
    try {
      await order('merge', { bucket: bucket.name, key: value.id, ...fields });
      setFailure(undefined);
      onDone();
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <>
      <Part data={shown.data} change={change} />
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </>
  );
}

type InitialValue = {
  /** The label of the input for the initial value. Absent if the type needs no input. */
  readonly label?: string;
  readonly fields: (value: string) => MergeChange;
};

const beginnings: Readonly<Record<string, InitialValue>> = {
  counter: { label: 'Count', fields: (value) => ({ op: 'incr', by: Number(value) }) },
  set: { label: 'First member', fields: (member) => ({ op: 'add', member }) },
  flag: { fields: () => ({ op: 'enable' }) },
};

/** Returns whether a new key in this bucket is created by a CRDT operation instead of a put. */
export const canBegin = ({ merge }: BucketSummary): boolean =>
  merge !== null && (merge === 'map' || merge in beginnings);

type NewProps = {
  readonly bucket: BucketSummary;
  readonly onDone: (id: string) => void;
  readonly onCancel: () => void;
};

/** The form for a new map, which is created with its first field. */
function NewMap({ bucket, onDone, onCancel }: NewProps) {
  const [name, setName] = useState('');
  const [failure, setFailure] = useState<string>();
  const begin: Change = async (fields) => {
    try {
      if (name === '') throw new Error('Enter a key.');
      onDone((await order('merge', { bucket: bucket.name, name, ...fields })).id);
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
      <NewField change={begin} />
      {failure === undefined ? null : <p class="failure">{failure}</p>}
      <footer class="actions">
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
      </footer>
    </div>
  );
}

export const NewMergingKey = (props: NewProps) =>
  props.bucket.merge === 'map' ? <NewMap {...props} /> : <NewWhole {...props} />;

function NewWhole({ bucket, onDone, onCancel }: NewProps) {
  const [name, setName] = useState('');
  const [value, setValue] = useState('');
  const [failure, setFailure] = useState<string>();
  const { label, fields } = beginnings[bucket.merge as string] as InitialValue;
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      const { id } = await order('merge', { bucket: bucket.name, name, ...fields(value) });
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
