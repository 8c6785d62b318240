/** A bucket's secondary indexes: their state, and forms to create and drop them. */
import { useState } from 'preact/hooks';
import type { IndexView } from '../../messages/buckets.js';
import { viewUrlOf } from '../address.js';
import { messageOf, sendCommand } from '../api/http-client.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { useDraft } from '../components/drafts.js';
import { ErrorMessage, TableHead } from '../components/notices.js';
import { indexPrefix } from '../keys/key-location.js';

type Props = { readonly bucket: string; readonly onDone: () => void };

function stateText({ built }: IndexView): string {
  if (built === null) return 'unknown';
  return built < 1 ? `building, ${Math.floor(100 * built)} %` : 'ready';
}

function IndexRow({ bucket, index, onDone }: Props & { readonly index: IndexView }) {
  const { name, on, built, unique } = index;
  const [isConfirming, setIsConfirming] = useState(false);
  return (
    <tr>
      <th scope="row">
        <a href={viewUrlOf('keys', { bucket, by: indexPrefix + name })}>{name}</a>
      </th>
      <td data-title="Path" class="key">
        {on}
      </td>
      <td data-title="Unique">{unique === undefined ? 'no' : unique ? 'yes' : 'not verified yet'}</td>
      <td data-title="State" class={built === 1 ? 'state good' : 'state busy'}>
        {stateText(index)}
      </td>
      <td class="orders">
        <button type="button" class="danger" onClick={() => setIsConfirming(true)}>
          Drop ...
        </button>
        {isConfirming ? (
          <ConfirmDialog
            title="Drop this index?"
            text="The keys stay. Queries that use the index will fail."
            name={name}
            buttonLabel="Drop"
            onConfirm={(typedName) => sendCommand('drop-index', { bucket, index: name, typed: typedName }).then(onDone)}
            onClose={() => setIsConfirming(false)}
          />
        ) : null}
      </td>
    </tr>
  );
}

function NewIndexForm({ bucket, onDone }: Props) {
  const emptyFields = { index: '', on: '', unique: false };
  const [fields, setFields] = useState(emptyFields);
  const [failure, setFailure] = useState<string>();
  const [isBusy, setIsBusy] = useState(false);
  useDraft(fields.index !== '' || fields.on !== '');
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsBusy(true);
    setFailure(undefined);
    await sendCommand('create-index', { bucket, ...fields }).then(
      () => setFields(emptyFields),
      (error: unknown) => setFailure(messageOf(error)),
    );
    setIsBusy(false);
    onDone();
  };
  const renderInput = (field: 'index' | 'on', label: string, placeholder: string) => (
    <input
      required
      aria-label={label}
      placeholder={placeholder}
      value={fields[field]}
      onInput={({ currentTarget: { value } }) => setFields((previous) => ({ ...previous, [field]: value }))}
      autocapitalize="off"
      spellcheck={false}
    />
  );
  return (
    <>
      <form class="actions" onSubmit={create}>
        {renderInput('index', 'Index name', 'New index')}
        {renderInput('on', 'Index path', '$.email or key:2')}
        <label class="line">
          <input
            type="checkbox"
            checked={fields.unique}
            onChange={({ currentTarget: { checked } }) => setFields((previous) => ({ ...previous, unique: checked }))}
          />
          <span>unique</span>
        </label>
        <button type="submit" disabled={isBusy}>
          {isBusy ? 'Creating ...' : 'Create index'}
        </button>
      </form>
      <ErrorMessage text={failure} />
    </>
  );
}

export function Indexes({ indexes, ...props }: Props & { readonly indexes: readonly IndexView[] }) {
  return (
    <section class="card">
      <h2>Indexes</h2>
      {indexes.length === 0 ? (
        <p class="quiet">None. An index finds keys by a field of their JSON value, or by a segment of the key.</p>
      ) : (
        <table class="rows">
          <TableHead titles={['Index', 'Path', 'Unique', 'State', '']} />
          <tbody>
            {indexes.map((index) => (
              <IndexRow key={index.name} index={index} {...props} />
            ))}
          </tbody>
        </table>
      )}
      <NewIndexForm {...props} />
    </section>
  );
}
