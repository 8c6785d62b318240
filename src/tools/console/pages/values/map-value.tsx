/** The editor for a CRDT map: each field with the controls for its kind. */
import { useState } from 'preact/hooks';
import { type BucketSummary, type FieldState, type KeyState, missingField } from '../../messages/keys.js';
import { queryUrlOf } from '../api/http-client.js';
import { crdtEditors } from './crdt-editors.js';
import { EditForm } from './edit-form.js';
import { ValueView } from './value-view.js';
import { useWrite, type WriteTarget } from './write.js';

const fieldsPerPage = 200;

type Props = { readonly bucket: BucketSummary; readonly target: WriteTarget };

/** A field is pinned while it may have a draft, so that it stays on the page if another client deletes it. */
function Field({ bucket, target, field, onPin }: Props & { field: FieldState; onPin: (isPinned: boolean) => void }) {
  const { name, kind, version, shown } = field;
  const [isEditing, setIsEditing] = useState(false);
  const { write, isBusy, status } = useWrite(target, { onDone: () => onPin(false) });
  const Editor = kind === 'value' || kind === 'map' ? undefined : crdtEditors[kind];
  const edit = (isOpen: boolean): void => {
    setIsEditing(isOpen);
    onPin(isOpen);
  };
  const downloadUrl = queryUrlOf('file', { bucket: bucket.name, key: target.key, field: name });
  return (
    <div>
      <dt class="key">
        {name}
        {Editor === undefined && !isEditing ? (
          <button type="button" class="link" aria-label={`Edit ${name}`} onClick={() => edit(true)}>
            Edit
          </button>
        ) : null}
        <button
          type="button"
          aria-label={`Remove ${name}`}
          disabled={isBusy || isEditing}
          onClick={() => write({ change: { op: 'drop', field: name }, version, mine: 'Delete the field' })}
        >
          ×
        </button>
      </dt>
      <dd onInput={() => kind === 'set' && onPin(true)}>
        {status}
        {Editor === undefined ? null : <Editor target={target} value={field} />}
        {isEditing ? <EditForm bucket={bucket} target={target} value={field} onClose={() => edit(false)} /> : null}
        {Editor === undefined && !isEditing && shown[0] ? (
          <ValueView value={shown[0]} downloadUrl={downloadUrl} />
        ) : null}
      </dd>
    </div>
  );
}

export function MapEditor({ bucket, target, value }: Props & { readonly value: KeyState }) {
  const [pinnedFields, setPinnedFields] = useState<readonly FieldState[]>([]);
  const [addedCount, setAddedCount] = useState(0);
  const [listedCount, setListedCount] = useState(fieldsPerPage);
  const listedFields = value.fields.filter(
    ({ name }, index) => index < listedCount || pinnedFields.some((field) => field.name === name),
  );
  const removedFields = pinnedFields.filter(({ name }) => !value.fields.some((field) => field.name === name));
  const pin = ({ name, kind }: FieldState, isPinned: boolean): void =>
    setPinnedFields((fields) => [
      ...fields.filter((field) => field.name !== name),
      ...(isPinned ? [missingField(name, kind)] : []),
    ]);
  return (
    <>
      <dl class="fields">
        {[...listedFields, ...removedFields].map((field) => (
          <Field
            key={field.name}
            bucket={bucket}
            target={{ ...target, field: field.name }}
            field={field}
            onPin={(isPinned) => pin(field, isPinned)}
          />
        ))}
      </dl>
      {listedCount < value.fields.length ? (
        <button type="button" class="more" onClick={() => setListedCount(listedCount + fieldsPerPage)}>
          Show more fields
        </button>
      ) : null}
      <EditForm
        key={addedCount}
        bucket={bucket}
        target={target}
        value={missingField('', 'map')}
        onClose={() => setAddedCount(addedCount + 1)}
      />
    </>
  );
}
