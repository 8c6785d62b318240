/** The version history of a key, if its bucket retains one. The user can restore any retained value. */
import { useEffect, useState } from 'preact/hooks';
import type { KeyValue, KeyVersion } from '../messages/keys.js';
import { ask, messageOf, order, pathOf } from './http-client.js';
import { countText } from './quantities.js';
import { Value } from './shown-value.js';

const whatOf = ({ op, preview }: KeyVersion): string =>
  ({ put: preview === '' ? 'empty' : preview, del: 'deleted', expire: 'expired' })[op];

type Props = {
  readonly bucket: string;
  readonly value: KeyValue;
  readonly isGone: boolean;
  readonly isWritable: boolean;
  readonly onDone: () => void;
};

export function Versions({ bucket, value, isGone, isWritable, onDone }: Props) {
  const { id: key, revision, expiresAtMs } = value;
  const [versions, setVersions] = useState<readonly KeyVersion[]>([]);
  const [old, setOld] = useState<KeyValue>();
  const [failure, setFailure] = useState<string>();
  const fail = (error: unknown): void => setFailure(messageOf(error));
  // Reload when `revision` or `isGone` changes, because each write adds a version.
  useEffect(() => {
    ask('versions', { bucket, key }).then(setVersions, fail);
  }, [bucket, key, revision, isGone]);
  const open = (one: KeyVersion): void => {
    ask('value', { bucket, key, revision: String(one.revision) }).then(setOld, fail);
  };
  const putBack = (): void => {
    if (old === undefined) return;
    const from = old.revision;
    order('put-back', { bucket, key, from, revision: isGone ? 0 : revision, expiresAtMs }).then(onDone, fail);
  };
  const [shown] = old?.shown ?? [];
  return (
    <section class="versions">
      <h3>Versions</h3>
      <ol>
        {versions.map((one) => (
          <li key={one.revision}>
            <button
              type="button"
              disabled={one.op !== 'put'}
              aria-pressed={one.revision === old?.revision}
              onClick={() => open(one)}
            >
              <span class="quiet">{countText(one.revision)}</span>
              <time>{one.writtenAtMs === null ? '' : new Date(one.writtenAtMs).toLocaleString('en-GB')}</time>
              <span class={one.op === 'put' ? 'preview' : 'preview quiet'}>{whatOf(one)}</span>
            </button>
          </li>
        ))}
      </ol>
      {old === undefined || shown === undefined ? null : (
        <>
          <Value value={shown} file={pathOf('file', { bucket, key, revision: String(old.revision) })} />
          {isWritable ? (
            <div class="actions">
              <button type="button" disabled={old.revision === revision && !isGone} onClick={putBack}>
                Restore this version
              </button>
            </div>
          ) : null}
        </>
      )}
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </section>
  );
}
