/** The detail view of one key: its value, its metadata and the available actions. */
import { useEffect, useState } from 'preact/hooks';
import type { BucketSummary, KeyRow, KeyWithDisplayValues } from '../../messages/keys.js';
import { isApiError, messageOf, queryUrlOf, retryRead, sendCommand, sendQuery } from '../api/http-client.js';
import { isReadOnly } from '../buckets/bucket-kinds.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { bytesText, countText, countWithNoun, durationText } from '../quantities.js';
import { CrdtValue } from '../values/crdt-value.js';
import { EditForm } from '../values/edit-form.js';
import { ValueView } from '../values/value-view.js';
import { Versions } from './versions.js';

type ValueState = { readonly value?: KeyWithDisplayValues; readonly failure?: string; readonly isDeleted?: boolean };

/** Loads a value, and reloads it whenever `version` changes or the returned function is called. */
function useValue(bucket: string, id: string, version: string): [ValueState, () => void] {
  const [state, setState] = useState<ValueState>({});
  const [reloadCount, setReloadCount] = useState(0);
  // `version` and `reloadCount` are dependencies only to trigger a reload.
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const onFailure = (failure: string, error: unknown): void =>
      setState((previous) => ({ ...previous, failure, isDeleted: isApiError(error, 'NOT_FOUND') }));
    void retryRead(() => sendQuery('value', { bucket, key: id }, signal), signal, onFailure).then(
      (value) => value && setState({ value }),
    );
    return () => controller.abort();
  }, [bucket, id, version, reloadCount]);
  return [state, () => setReloadCount((count) => count + 1)];
}

/** A countdown of the remaining TTL. */
function TtlCountdown({ expiresAtMs }: { readonly expiresAtMs: number }) {
  const [nowMs, setNowMs] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNowMs(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return <>{expiresAtMs > nowMs ? `expires in ${durationText(expiresAtMs - nowMs)}` : 'expired'}</>;
}

/** Describes the size and type of a value. */
function sizeText({ values, bytes, shown }: KeyWithDisplayValues, merge: BucketSummary['merge']): string {
  if (merge !== null && merge !== 'siblings' && merge !== 'newest') return `a ${merge}`;
  if (values > 1) return `${values} siblings`;
  const type = { text: ' of text', json: ' of JSON', bytes: '' }[shown[0]?.type ?? 'text'];
  return `${bytesText(bytes)}${type}`;
}

function ValueMetadata({
  value,
  merge,
}: {
  readonly value: KeyWithDisplayValues;
  readonly merge: BucketSummary['merge'];
}) {
  const { revision, expiresAtMs } = value;
  return (
    <p class="facts">
      {revision === 0 ? null : <span>revision {countText(revision)}</span>}
      <span>{sizeText(value, merge)}</span>
      <span>{expiresAtMs === null ? 'no expiry' : <TtlCountdown expiresAtMs={expiresAtMs} />}</span>
    </p>
  );
}

/** Shows the siblings that concurrent writes have left, and lets the user keep one of them. */
function Siblings({ bucket, value, onDone }: { bucket: string; value: KeyWithDisplayValues; onDone: () => void }) {
  const [failure, setFailure] = useState<string>();
  const keepSibling = async (index: number): Promise<void> => {
    const { type, data } = value.shown[index] as KeyWithDisplayValues['shown'][number];
    try {
      const content = type === 'bytes' ? { base64: data } : { text: data };
      const { id: key, context, expiresAtMs } = value;
      await sendCommand('put', { bucket, key, context, expiresAtMs, ...content });
      onDone();
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <>
      <p>These values were written concurrently. Keep one of them, or edit the key to replace them all.</p>
      <div class="beside">
        {value.shown.map((sibling, index) => (
          <article key={sibling.data}>
            <ValueView
              value={sibling}
              downloadUrl={queryUrlOf('file', { bucket, key: value.id, value: String(index) })}
            />
            <button type="button" disabled={sibling.isCut} onClick={() => keepSibling(index)}>
              Keep this one
            </button>
          </article>
        ))}
      </div>
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </>
  );
}

function ValuePanel({
  bucket,
  value,
  onDone,
}: {
  bucket: BucketSummary;
  value: KeyWithDisplayValues;
  onDone: () => void;
}) {
  const [onlyValue] = value.shown;
  if (bucket.merge !== null && !['siblings', 'newest'].includes(bucket.merge)) {
    return <CrdtValue bucket={bucket} value={value} onDone={onDone} />;
  }
  if (value.shown.length > 1 || onlyValue === undefined) {
    return <Siblings bucket={bucket.name} value={value} onDone={onDone} />;
  }
  return <ValueView value={onlyValue} downloadUrl={queryUrlOf('file', { bucket: bucket.name, key: value.id })} />;
}

function KeyHeader({ name, closeUrl }: { readonly name: string; readonly closeUrl: string }) {
  return (
    <header>
      <a class="back" href={closeUrl} aria-label="Back to the keys">
        ←
      </a>
      <h2 class="key">{name}</h2>
    </header>
  );
}

type KeyAction = 'edit' | 'delete' | 'versions';

type LoadedKey = { readonly id: string; readonly bucket: BucketSummary; readonly value: KeyWithDisplayValues };

type KeyActionsProps = LoadedKey & {
  readonly isDeleted: boolean | undefined;
  readonly action: KeyAction | undefined;
  readonly onAction: (action: KeyAction | undefined) => void;
};

function KeyActions({ id, bucket, value, isDeleted, action, onAction }: KeyActionsProps) {
  const isWritable = !isReadOnly(bucket);
  const canEdit = isWritable && (bucket.merge === null || bucket.merge === 'siblings' || bucket.merge === 'newest');
  return (
    <footer class="actions">
      {canEdit && !isDeleted ? (
        <button type="button" class="main" onClick={() => onAction('edit')}>
          {value.shown.some(({ isCut }) => isCut) ? 'Replace' : 'Edit'}
        </button>
      ) : null}
      <a class="button" href={queryUrlOf('file', { bucket: bucket.name, key: id })}>
        Download
      </a>
      {bucket.history > 1 ? (
        <button
          type="button"
          aria-expanded={action === 'versions'}
          onClick={() => onAction(action === 'versions' ? undefined : 'versions')}
        >
          Versions
        </button>
      ) : null}
      {isWritable ? (
        <button type="button" class="danger" disabled={isDeleted} onClick={() => onAction('delete')}>
          Delete ...
        </button>
      ) : null}
    </footer>
  );
}

function DeleteDialog({
  id,
  bucket,
  value,
  onDeleted,
  onClose,
}: LoadedKey & { onDeleted: () => void; onClose: () => void }) {
  return (
    <ConfirmDialog
      title="Delete this key?"
      text={`This deletes the key and its value (${countWithNoun(value.bytes, 'byte')}).`}
      name={value.name}
      buttonLabel="Delete"
      onConfirm={async (typedName) => {
        const { revision, context } = value;
        await sendCommand('delete', { bucket: bucket.name, key: id, revision, context, typed: typedName });
        onDeleted();
      }}
      onClose={onClose}
    />
  );
}

type Props = {
  readonly id: string;
  readonly bucket: BucketSummary;
  /** The key's row in the list, or undefined if the list does not show the key. */
  readonly row: KeyRow | undefined;
  readonly closeUrl: string;
  /** Called after the user has changed or deleted the key. */
  readonly onWritten: () => void;
};

export function KeyDetail({ id, bucket, row, closeUrl, onWritten }: Props) {
  const version = row === undefined ? '' : `${row.revision} ${row.bytes} ${row.preview}`;
  const [{ value, failure, isDeleted }, reloadValue] = useValue(bucket.name, id, version);
  const [action, setAction] = useState<KeyAction>();
  const reload = (): void => {
    reloadValue();
    onWritten();
  };
  const finishAction = (): void => {
    setAction(undefined);
    reload();
  };
  const onDeleted = (): void => {
    onWritten();
    location.replace(closeUrl);
  };
  if (value === undefined) {
    return (
      <p class="quiet hint">
        {failure ?? 'Reading ...'}{' '}
        <a class="back" href={closeUrl}>
          Back to the keys
        </a>
      </p>
    );
  }
  return (
    <>
      <KeyHeader name={value.name} closeUrl={closeUrl} />
      <ValueMetadata value={value} merge={bucket.merge} />
      {failure === undefined ? null : (
        <p class="failure">{isDeleted ? 'This key no longer exists. Its last value is shown below.' : failure}</p>
      )}
      {action === 'edit' ? (
        <EditForm bucket={bucket} value={value} onDone={finishAction} onCancel={() => setAction(undefined)} />
      ) : (
        <>
          <ValuePanel bucket={bucket} value={value} onDone={reload} />
          <KeyActions
            id={id}
            bucket={bucket}
            value={value}
            isDeleted={isDeleted}
            action={action}
            onAction={setAction}
          />
          {action === 'versions' ? (
            <Versions
              bucket={bucket.name}
              value={value}
              isDeleted={isDeleted === true}
              isWritable={!isReadOnly(bucket)}
              onDone={reload}
            />
          ) : null}
        </>
      )}
      {action === 'delete' ? (
        <DeleteDialog
          id={id}
          bucket={bucket}
          value={value}
          onDeleted={onDeleted}
          onClose={() => setAction(undefined)}
        />
      ) : null}
    </>
  );
}
