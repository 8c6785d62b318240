/** The detail view of one key: its value, its metadata and the available actions. */
import { useEffect, useState } from 'preact/hooks';
import type { BucketSummary, DisplayValue, KeyState } from '../../messages/keys.js';
import { queryUrlOf } from '../api/http-client.js';
import { useQuery } from '../api/query-hooks.js';
import { isReadOnly } from '../buckets/bucket-kinds.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { StaleNotice } from '../components/notices.js';
import { bytesText, countText, countWithNoun, durationText } from '../quantities.js';
import { crdtEditors } from '../values/crdt-editors.js';
import { EditForm } from '../values/edit-form.js';
import { hexDumpOf } from '../values/hex-text.js';
import { MapEditor } from '../values/map-value.js';
import { textToBase64 } from '../values/value-formats.js';
import { ValueView } from '../values/value-view.js';
import { useWrite, type WriteTarget } from '../values/write.js';
import { Versions } from './versions.js';

type LoadedKey = { readonly bucket: BucketSummary; readonly target: WriteTarget; readonly value: KeyState };

const bytesOf = ({ shown }: KeyState): number => shown.reduce((sum, { bytes }) => sum + bytes, 0);

/** The open key is polled, because no list need watch it. Each megabyte of its value adds a second. */
const refreshMs = (value: KeyState): number => 1000 + bytesOf(value) / 1000;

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
function sizeText(value: KeyState): string {
  const { kind, shown } = value;
  if (kind !== 'value') return `a ${kind}`;
  if (shown.length > 1) return `${shown.length} siblings`;
  const type = { text: ' of text', json: ' of JSON', bytes: '' }[shown[0]?.type ?? 'text'];
  return `${bytesText(bytesOf(value))}${type}`;
}

function ValueMetadata({ value }: Pick<LoadedKey, 'value'>) {
  const { revision, expiresAtMs, shown, maybeStale } = value;
  const staleMark = maybeStale ? <span class="state busy">may be stale</span> : null;
  if (shown.length === 0) return <p class="facts">This key does not exist.{staleMark}</p>;
  return (
    <p class="facts">
      {revision === 0 ? null : <span>revision {countText(revision)}</span>}
      <span>{sizeText(value)}</span>
      <span>{expiresAtMs === null ? 'no expiry' : <TtlCountdown expiresAtMs={expiresAtMs} />}</span>
      {staleMark}
    </p>
  );
}

/** Shows the value. If concurrent writes have left siblings, the user can keep one of them. */
function Values({ bucket, target, value: { id, version, shown } }: LoadedKey) {
  const { write, status } = useWrite(target);
  const keep = ({ type, data }: DisplayValue): Promise<void> => {
    const base64 = type === 'bytes' ? data : textToBase64(data);
    return write({ change: { op: 'put', base64 }, version, mine: type === 'bytes' ? hexDumpOf(data) : data });
  };
  const hasSiblings = shown.length > 1;
  return (
    <>
      {hasSiblings ? (
        <p>These values were written concurrently. Keep one of them, or edit the key to replace them all.</p>
      ) : null}
      <div class={hasSiblings ? 'beside' : undefined}>
        {shown.map((sibling, index) => (
          <article key={index}>
            <ValueView
              value={sibling}
              downloadUrl={queryUrlOf('file', { bucket: bucket.name, key: id, value: String(index) })}
            />
            {hasSiblings ? (
              <button type="button" disabled={sibling.isCut} onClick={() => keep(sibling)}>
                Keep this one
              </button>
            ) : null}
          </article>
        ))}
      </div>
      {status}
    </>
  );
}

function ValuePanel(props: LoadedKey) {
  const Panel = { ...crdtEditors, map: MapEditor, value: Values }[props.value.kind];
  return <Panel {...props} />;
}

function KeyActions({
  bucket,
  target,
  value,
  onEdit,
  onDeleted,
}: LoadedKey & { onEdit: () => void; onDeleted: () => void }) {
  const exists = value.shown.length > 0;
  const isWritable = !isReadOnly(bucket);
  const [showsVersions, setShowsVersions] = useState(!exists);
  // The deletion refers to the state at which its dialog was opened.
  const [doomed, setDoomed] = useState<KeyState>();
  const deletion = useWrite({
    ...target,
    onSettled: (saved) => target.onSettled(saved).then(() => saved && onDeleted()),
  });
  return (
    <>
      {deletion.status}
      <footer class="actions">
        {isWritable && exists && value.kind === 'value' ? (
          <button type="button" class="main" onClick={onEdit}>
            {value.shown.some(({ isCut }) => isCut) ? 'Replace' : 'Edit'}
          </button>
        ) : null}
        {exists ? (
          <a class="button" href={queryUrlOf('file', { bucket: bucket.name, key: value.id })}>
            Download
          </a>
        ) : null}
        {bucket.history > 1 ? (
          <button type="button" aria-expanded={showsVersions} onClick={() => setShowsVersions(!showsVersions)}>
            Versions
          </button>
        ) : null}
        {isWritable && exists ? (
          <button type="button" class="danger" onClick={() => setDoomed(value)}>
            Delete ...
          </button>
        ) : null}
      </footer>
      {showsVersions && bucket.history > 1 ? <Versions target={target} value={value} isWritable={isWritable} /> : null}
      {doomed === undefined ? null : (
        <ConfirmDialog
          title="Delete this key?"
          text={`This deletes the key and its value (${countWithNoun(bytesOf(doomed), 'byte')}).`}
          name={doomed.name}
          buttonLabel="Delete"
          onConfirm={(typed) =>
            deletion.write({ change: { op: 'delete', typed }, version: doomed.version, mine: 'Delete the key' })
          }
          onClose={() => setDoomed(undefined)}
        />
      )}
    </>
  );
}

type Props = Omit<LoadedKey, 'value'> & { readonly closeUrl: string; readonly onDeleted: () => void };

export function KeyDetail({ bucket, target: outerTarget, closeUrl, onDeleted }: Props) {
  const reading = useQuery('value', { bucket: bucket.name, key: outerTarget.key }, refreshMs);
  const { response: value, failure, reload } = reading;
  const [isEditing, setIsEditing] = useState(false);
  if (value === undefined) {
    return (
      <>
        <StaleNotice reading={reading} />
        <p class="quiet hint">
          {failure === undefined ? 'Reading ... ' : null}
          <a class="back" href={closeUrl}>
            Back to the keys
          </a>
        </p>
      </>
    );
  }
  const target: WriteTarget = {
    ...outerTarget,
    onSettled: (saved) => reload().then(() => outerTarget.onSettled(saved)),
  };
  const loadedKey = { bucket, target, value };
  return (
    <>
      <header>
        <a class="back" href={closeUrl} aria-label="Back to the keys">
          ←
        </a>
        <h2 class="key">{value.name}</h2>
      </header>
      <StaleNotice reading={reading} />
      <ValueMetadata value={value} />
      {isEditing ? (
        <EditForm {...loadedKey} onClose={() => setIsEditing(false)} />
      ) : (
        <>
          <ValuePanel {...loadedKey} />
          <KeyActions {...loadedKey} onEdit={() => setIsEditing(true)} onDeleted={onDeleted} />
        </>
      )}
    </>
  );
}
