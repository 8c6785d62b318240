/** The page of one bucket: its size, its indexes and its settings. */
import { useState } from 'preact/hooks';
import type { BucketSummary } from '../messages/keys.js';
import { addressOf } from './address.js';
import { useAnswer } from './answers.js';
import { Indexes } from './bucket-indexes.js';
import { kindText } from './bucket-kinds.js';
import { Settings } from './bucket-settings.js';
import { keysText, recountMs, sizeText } from './bucket-sizes.js';
import { Failure } from './notices.js';

const refreshMs = 3000;

export function BucketTags({ bucket: { isOrdered, source } }: { readonly bucket: BucketSummary }) {
  return (
    <>
      {isOrdered ? <span class="tag">ordered</span> : null}
      {source === null ? null : (
        <span class="tag" title={`Mirror of ${source}`}>
          mirror
        </span>
      )}
    </>
  );
}

function Size({ bucket }: { readonly bucket: string }) {
  const [all, setAll] = useState<'yes'>();
  const measured = useAnswer('size', { bucket, all }, ({ problem }) => (problem === undefined ? undefined : recountMs));
  const { answer, failure = answer?.problem } = measured;
  const isCut = answer?.isComplete === false && failure === undefined;
  return (
    <>
      <dl class="figures">
        <div>
          <dt>Keys</dt>
          <dd>{keysText(measured)}</dd>
        </div>
        <div>
          <dt>Size in one replica</dt>
          <dd>{sizeText(measured)}</dd>
        </div>
      </dl>
      {isCut && all === undefined ? (
        <button type="button" class="link" onClick={() => setAll('yes')}>
          Count all keys
        </button>
      ) : null}
      {isCut && all !== undefined ? <p class="quiet">Counting timed out, so the count is incomplete.</p> : null}
      <Failure text={failure} />
    </>
  );
}

export function BucketView({ bucket }: { readonly bucket: BucketSummary }) {
  const { name, source, merge } = bucket;
  const { answer, failure, reload } = useAnswer('bucket', { bucket: name }, () => refreshMs);
  return (
    <>
      <section class="card">
        <div class="side">
          <h2>
            <a href={addressOf('buckets')}>Buckets</a> / {name}
            <BucketTags bucket={bucket} />
          </h2>
          <a class="button" href={addressOf('keys', { bucket: name })}>
            Browse keys
          </a>
        </div>
        <p class="quiet">
          {kindText(bucket)}
          {source === null ? null : (
            <>
              ; <a href={addressOf('mirrors')}>follows {source}</a>
            </>
          )}
        </p>
        <Size bucket={name} />
        <Failure text={failure} />
      </section>
      {answer === undefined || merge !== null ? null : (
        <Indexes bucket={name} indexes={answer.indexes} onDone={reload} />
      )}
      {answer === undefined ? null : <Settings bucket={bucket} settings={answer.settings} onDone={reload} />}
    </>
  );
}
