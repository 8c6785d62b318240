/** The version history of a key, if its bucket retains one. The user can restore any retained value. */
import { useEffect, useState } from 'preact/hooks';
import type { KeyVersionRow, KeyWithDisplayValues } from '../../messages/keys.js';
import { messageOf, queryUrlOf, sendCommand, sendQuery } from '../api/http-client.js';
import { countText } from '../quantities.js';
import { ValueView } from '../values/value-view.js';

const versionLabel = ({ op, preview }: KeyVersionRow): string =>
  ({ put: preview === '' ? 'empty' : preview, del: 'deleted', expire: 'expired' })[op];

type Props = {
  readonly bucket: string;
  readonly value: KeyWithDisplayValues;
  readonly isDeleted: boolean;
  readonly isWritable: boolean;
  readonly onDone: () => void;
};

export function Versions({ bucket, value, isDeleted, isWritable, onDone }: Props) {
  const { id: key, revision, expiresAtMs } = value;
  const [versions, setVersions] = useState<readonly KeyVersionRow[]>([]);
  const [openedVersion, setOpenedVersion] = useState<KeyWithDisplayValues>();
  const [failure, setFailure] = useState<string>();
  const showError = (error: unknown): void => setFailure(messageOf(error));
  // Reload when `revision` or `isDeleted` changes, because each write adds a version.
  useEffect(() => {
    sendQuery('versions', { bucket, key }).then(setVersions, showError);
  }, [bucket, key, revision, isDeleted]);
  const openVersion = (version: KeyVersionRow): void => {
    sendQuery('value', { bucket, key, revision: String(version.revision) }).then(setOpenedVersion, showError);
  };
  const restoreVersion = (): void => {
    if (openedVersion === undefined) return;
    const from = openedVersion.revision;
    sendCommand('put-back', { bucket, key, from, revision: isDeleted ? 0 : revision, expiresAtMs }).then(
      onDone,
      showError,
    );
  };
  const [displayValue] = openedVersion?.shown ?? [];
  return (
    <section class="versions">
      <h3>Versions</h3>
      <ol>
        {versions.map((version) => (
          <li key={version.revision}>
            <button
              type="button"
              disabled={version.op !== 'put'}
              aria-pressed={version.revision === openedVersion?.revision}
              onClick={() => openVersion(version)}
            >
              <span class="quiet">{countText(version.revision)}</span>
              <time>{version.writtenAtMs === null ? '' : new Date(version.writtenAtMs).toLocaleString('en-GB')}</time>
              <span class={version.op === 'put' ? 'preview' : 'preview quiet'}>{versionLabel(version)}</span>
            </button>
          </li>
        ))}
      </ol>
      {versions.some(({ afterGap }) => afterGap) ? (
        <p class="quiet">
          Earlier versions were dropped, because those of one key can have at most 900,000 bytes together.
        </p>
      ) : null}
      {openedVersion === undefined || displayValue === undefined ? null : (
        <>
          <ValueView
            value={displayValue}
            downloadUrl={queryUrlOf('file', { bucket, key, revision: String(openedVersion.revision) })}
          />
          {isWritable ? (
            <div class="actions">
              <button
                type="button"
                disabled={openedVersion.revision === revision && !isDeleted}
                onClick={restoreVersion}
              >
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
