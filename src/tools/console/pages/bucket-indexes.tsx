/** A bucket's secondary indexes: their state, and forms to create and drop them. */
import { useState } from 'preact/hooks';
import type { ShownIndex } from '../messages/buckets.js';
import { addressOf } from './address.js';
import { messageOf, order } from './http-client.js';
import { indexMark } from './key-place.js';
import { Failure, Head } from './notices.js';
import { TypedConsent } from './typed-consent.js';

type Props = { readonly bucket: string; readonly onDone: () => void };

function stateText({ built }: ShownIndex): string {
  if (built === null) return 'unknown';
  return built < 1 ? `building, ${Math.floor(100 * built)} %` : 'ready';
}

function Row({ bucket, index, onDone }: Props & { readonly index: ShownIndex }) {
  const { name, on, built, unique } = index;
  const [isAsking, setIsAsking] = useState(false);
  return (
    <tr>
      <th scope="row">
        <a href={addressOf('keys', { bucket, by: indexMark + name })}>{name}</a>
      </th>
      <td data-title="Path" class="key">
        {on}
      </td>
      <td data-title="Unique">{unique === undefined ? 'no' : unique ? 'yes' : 'not verified yet'}</td>
      <td data-title="State" class={built === 1 ? 'state good' : 'state busy'}>
        {stateText(index)}
      </td>
      <td class="orders">
        <button type="button" class="danger" onClick={() => setIsAsking(true)}>
          Drop ...
        </button>
        {isAsking ? (
          <TypedConsent
            title="Drop this index?"
            text="The keys stay. Queries that use the index will fail."
            name={name}
            button="Drop"
            onConsent={(typed) => order('drop-index', { bucket, index: name, typed }).then(onDone)}
            onClose={() => setIsAsking(false)}
          />
        ) : null}
      </td>
    </tr>
  );
}

function NewIndex({ bucket, onDone }: Props) {
  const blank = { index: '', on: '', unique: false };
  const [fields, setFields] = useState(blank);
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsBusy(true);
    setFailure(undefined);
    await order('create-index', { bucket, ...fields }).then(
      () => setFields(blank),
      (error: unknown) => setFailure(messageOf(error)),
    );
    setIsBusy(false);
    onDone();
  };
  const input = (field: 'index' | 'on', label: string, placeholder: string) => (
    <input
      required
      aria-label={label}
      placeholder={placeholder}
      value={fields[field]}
      onInput={({ currentTarget: { value } }) => setFields((old) => ({ ...old, [field]: value }))}
      autocapitalize="off"
      spellcheck={false}
    />
  );
  return (
    <>
      <form class="actions" onSubmit={create}>
        {input('index', 'Index name', 'New index')}
        {input('on', 'Index path', '$.email or key:2')}
        <label class="line">
          <input
            type="checkbox"
            checked={fields.unique}
            onChange={({ currentTarget: { checked } }) => setFields((old) => ({ ...old, unique: checked }))}
          />
          <span>unique</span>
        </label>
        <button type="submit" disabled={isBusy}>
          {isBusy ? 'Creating ...' : 'Create index'}
        </button>
      </form>
      <Failure text={failure} />
    </>
  );
}

export function Indexes({ indexes, ...props }: Props & { readonly indexes: readonly ShownIndex[] }) {
  return (
    <section class="card">
      <h2>Indexes</h2>
      {indexes.length === 0 ? (
        <p class="quiet">None. An index finds keys by a field of their JSON value, or by a segment of the key.</p>
      ) : (
        <table class="rows">
          <Head titles={['Index', 'Path', 'Unique', 'State', '']} />
          <tbody>
            {indexes.map((index) => (
              <Row key={index.name} index={index} {...props} />
            ))}
          </tbody>
        </table>
      )}
      <NewIndex {...props} />
    </section>
  );
}
