/** The detail view of one key: its value, its metadata and the available actions. */
import { useEffect, useState } from 'preact/hooks';
import type { BucketSummary, KeyRow, KeyValue } from '../messages/keys.js';
import { isReadOnly } from './bucket-kinds.js';
import { EditForm } from './edit-form.js';
import { ask, isRefusal, messageOf, order, pathOf, untilAnswered } from './http-client.js';
import { MergingValue } from './merging-value.js';
import { ageText, bytesText, counted, countText } from './quantities.js';
import { Value } from './shown-value.js';
import { TypedConsent } from './typed-consent.js';
import { Versions } from './versions.js';

type Found = { readonly value?: KeyValue; readonly failure?: string; readonly isGone?: boolean };

/** Loads a value, and reloads it whenever `version` changes or the returned function is called. */
function useValue(bucket: string, id: string, version: string): [Found, () => void] {
  const [found, setFound] = useState<Found>({});
  const [reads, setReads] = useState(0);
  // `version` and `reads` are dependencies only to trigger a reload.
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    const onFailure = (failure: string, error: unknown): void =>
      setFound((old) => ({ ...old, failure, isGone: isRefusal(error, 'NOT_FOUND') }));
    void untilAnswered(() => ask('value', { bucket, key: id }, signal), signal, onFailure).then(
      (value) => value && setFound({ value }),
    );
    return () => control.abort();
  }, [bucket, id, version, reads]);
  return [found, () => setReads((count) => count + 1)];
}

/** A countdown of the remaining TTL. */
function TtlCountdown({ expiresAtMs }: { readonly expiresAtMs: number }) {
  const [nowMs, setNowMs] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNowMs(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return <>{expiresAtMs > nowMs ? `expires in ${ageText(expiresAtMs - nowMs)}` : 'expired'}</>;
}

/** Describes the size and type of a value. */
function sizeText({ values, bytes, shown }: KeyValue, merge: BucketSummary['merge']): string {
  if (merge !== null && merge !== 'siblings' && merge !== 'newest') return `a ${merge}`;
  if (values > 1) return `${values} siblings`;
  const type = { text: ' of text', json: ' of JSON', bytes: '' }[shown[0]?.type ?? 'text'];
  return `${bytesText(bytes)}${type}`;
}

function Facts({ value, merge }: { readonly value: KeyValue; readonly merge: BucketSummary['merge'] }) {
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
function Siblings({ bucket, value, onDone }: { bucket: string; value: KeyValue; onDone: () => void }) {
  const [failure, setFailure] = useState<string>();
  const keep = async (at: number): Promise<void> => {
    const { type, data } = value.shown[at] as KeyValue['shown'][number];
    try {
      const content = type === 'bytes' ? { base64: data } : { text: data };
      const { id: key, context, expiresAtMs } = value;
      await order('put', { bucket, key, context, expiresAtMs, ...content });
      onDone();
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <>
      <p>These values were written concurrently. Keep one of them, or edit the key to replace them all.</p>
      <div class="beside">
        {value.shown.map((each, at) => (
          <article key={each.data}>
            <Value value={each} file={pathOf('file', { bucket, key: value.id, value: String(at) })} />
            <button type="button" disabled={each.isCut} onClick={() => keep(at)}>
              Keep this one
            </button>
          </article>
        ))}
      </div>
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </>
  );
}

function Shown({ bucket, value, onDone }: { bucket: BucketSummary; value: KeyValue; onDone: () => void }) {
  const [only] = value.shown;
  if (bucket.merge !== null && !['siblings', 'newest'].includes(bucket.merge)) {
    return <MergingValue bucket={bucket} value={value} onDone={onDone} />;
  }
  if (value.shown.length > 1 || only === undefined) {
    return <Siblings bucket={bucket.name} value={value} onDone={onDone} />;
  }
  return <Value value={only} file={pathOf('file', { bucket: bucket.name, key: value.id })} />;
}

type Props = {
  readonly id: string;
  readonly bucket: BucketSummary;
  /** The key's row in the list, or undefined if the list does not show the key. */
  readonly row: KeyRow | undefined;
  readonly close: string;
  /** Called after the user has changed or deleted the key. */
  readonly onWritten: () => void;
};

export function KeyDetail({ id, bucket, row, close, onWritten }: Props) {
  const version = row === undefined ? '' : `${row.revision} ${row.bytes} ${row.preview}`;
  const [{ value, failure, isGone }, readAgain] = useValue(bucket.name, id, version);
  const [doing, setDoing] = useState<'edit' | 'delete' | 'versions'>();
  const reload = (): void => {
    readAgain();
    onWritten();
  };
  const done = (): void => {
    setDoing(undefined);
    reload();
  };
  if (value === undefined) {
    return (
      <p class="quiet hint">
        {failure ?? 'Reading ...'}{' '}
        <a class="back" href={close}>
          Back to the keys
        </a>
      </p>
    );
  }
  const isWritable = !isReadOnly(bucket);
  const canEdit = isWritable && (bucket.merge === null || bucket.merge === 'siblings' || bucket.merge === 'newest');
  return (
    <>
      <header>
        <a class="back" href={close} aria-label="Back to the keys">
          ←
        </a>
        <h2 class="key">{value.name}</h2>
      </header>
      <Facts value={value} merge={bucket.merge} />
      {failure === undefined ? null : (
        <p class="failure">{isGone ? 'This key no longer exists. Its last value is shown below.' : failure}</p>
      )}
      {doing === 'edit' ? (
        <EditForm bucket={bucket} value={value} onDone={done} onCancel={() => setDoing(undefined)} />
      ) : (
        <>
          <Shown bucket={bucket} value={value} onDone={reload} />
          <footer class="actions">
            {canEdit && !isGone ? (
              <button type="button" class="main" onClick={() => setDoing('edit')}>
                {value.shown.some(({ isCut }) => isCut) ? 'Replace' : 'Edit'}
              </button>
            ) : null}
            <a class="button" href={pathOf('file', { bucket: bucket.name, key: id })}>
              Download
            </a>
            {bucket.history > 1 ? (
              <button
                type="button"
                aria-expanded={doing === 'versions'}
                onClick={() => setDoing(doing === 'versions' ? undefined : 'versions')}
              >
                Versions
              </button>
            ) : null}
            {isWritable ? (
              <button type="button" class="danger" disabled={isGone} onClick={() => setDoing('delete')}>
                Delete ...
              </button>
            ) : null}
          </footer>
          {doing === 'versions' ? (
            <Versions
              bucket={bucket.name}
              value={value}
              isGone={isGone === true}
              isWritable={isWritable}
              onDone={reload}
            />
          ) : null}
        </>
      )}
      {doing === 'delete' ? (
        <TypedConsent
          title="Delete this key?"
          text={`This deletes the key and its value (${counted(value.bytes, 'byte')}).`}
          name={value.name}
          button="Delete"
          onConsent={async (typed) => {
            const { revision, context } = value;
            await order('delete', { bucket: bucket.name, key: id, revision, context, typed });
            onWritten();
            location.replace(close);
          }}
          onClose={() => setDoing(undefined)}
        />
      ) : null}
    </>
  );
}
