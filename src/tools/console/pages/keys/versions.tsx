/** The version history of a key, if its bucket retains one. The user can restore any retained value. */
import { useState } from 'preact/hooks';
import type { KeyState, KeyVersionRow } from '../../messages/keys.js';
import { queryUrlOf } from '../api/http-client.js';
import { useOnChange, useQuery } from '../api/query-hooks.js';
import { StaleNotice } from '../components/notices.js';
import { countText } from '../quantities.js';
import { ValueView } from '../values/value-view.js';
import { useWrite, type WriteTarget } from '../values/write.js';

const versionLabel = ({ op, preview }: KeyVersionRow): string =>
  ({ put: preview === '' ? 'empty' : preview, del: 'deleted', expire: 'expired' })[op];

type Props = { readonly target: WriteTarget; readonly value: KeyState; readonly isWritable: boolean };

/** `keyVersion` is the version of the key at which the user chose the revision. */
type Choice = { readonly revision: number; readonly keyVersion: string };

function OldValue({ target, value, isWritable, choice, onDone }: Props & { choice: Choice; onDone: () => void }) {
  const { revision, keyVersion } = choice;
  const query = { bucket: target.bucket, key: target.key, revision: String(revision) };
  const { response, failure } = useQuery('value', query);
  const { write, isBusy, status } = useWrite(target, { onDone });
  const [oldValue] = response?.shown ?? [];
  if (oldValue === undefined) return <StaleNotice reading={{ failure }} />;
  const restore = (): Promise<void> =>
    write({
      change: { op: 'restore', from: revision },
      version: keyVersion,
      mine: `Restore revision ${countText(revision)}`,
    });
  return (
    <>
      <ValueView value={oldValue} downloadUrl={queryUrlOf('file', query)} />
      {status}
      {isWritable ? (
        <div class="actions">
          <button type="button" disabled={revision === value.revision} aria-disabled={isBusy} onClick={restore}>
            Restore this version
          </button>
        </div>
      ) : null}
    </>
  );
}

export function Versions(props: Props) {
  const { target, value } = props;
  const { response, failure, readAtMs, reload } = useQuery('versions', { bucket: target.bucket, key: target.key });
  useOnChange(value.version, reload);
  const [choice, setChoice] = useState<Choice>();
  const versions = response ?? [];
  return (
    <section class="versions">
      <h3>Versions</h3>
      {failure === undefined ? null : <StaleNotice reading={{ failure, readAtMs }} />}
      <ol>
        {versions.map((version) => (
          <li key={version.revision}>
            <button
              type="button"
              disabled={version.op !== 'put'}
              aria-pressed={version.revision === choice?.revision}
              onClick={() => setChoice({ revision: version.revision, keyVersion: value.version })}
            >
              <span class="quiet">{countText(version.revision)}</span>
              <time>{version.writtenAtMs === null ? '' : new Date(version.writtenAtMs).toLocaleString('en-GB')}</time>
              <span class={version.op === 'put' ? 'preview' : 'preview quiet'}>{versionLabel(version)}</span>
            </button>
          </li>
        ))}
      </ol>
      {response?.length === 0 ? <p class="quiet">No version of this key is kept.</p> : null}
      {versions.some(({ afterGap }) => afterGap) ? (
        <p class="quiet">
          Earlier versions were dropped, because those of one key can have at most 900,000 bytes together.
        </p>
      ) : null}
      {choice === undefined ? null : (
        <OldValue key={choice.revision} {...props} choice={choice} onDone={() => setChoice(undefined)} />
      )}
    </section>
  );
}
