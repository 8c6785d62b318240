/** The page of one bucket: its size, its indexes and its settings. */
import { useState } from 'preact/hooks';
import type { BucketSummary } from '../../messages/keys.js';
import { viewUrlOf } from '../address.js';
import { useQuery } from '../api/query-hooks.js';
import { ErrorMessage } from '../components/notices.js';
import { Indexes } from './bucket-indexes.js';
import { kindText } from './bucket-kinds.js';
import { BucketSettingsForm } from './bucket-settings.js';
import { keyCountText, recountDelayMs, sizeText } from './bucket-sizes.js';

const refreshMs = 3000;

export const MirrorTag = ({ bucket: { source } }: { readonly bucket: BucketSummary }) =>
  source === null ? null : (
    <span class="tag" title={`Mirror of ${source}`}>
      mirror
    </span>
  );

function BucketSizePanel({ bucket }: { readonly bucket: string }) {
  const [countAll, setCountAll] = useState<'yes'>();
  const measurement = useQuery('size', { bucket, all: countAll }, ({ problem }) =>
    problem === undefined ? undefined : recountDelayMs,
  );
  const { response, failure = response?.problem } = measurement;
  const isIncomplete = response?.isComplete === false && failure === undefined;
  return (
    <>
      <dl class="figures">
        <div>
          <dt>Keys</dt>
          <dd>{keyCountText(measurement)}</dd>
        </div>
        <div>
          <dt>Size in one replica</dt>
          <dd>{sizeText(measurement)}</dd>
        </div>
      </dl>
      {isIncomplete && countAll === undefined ? (
        <button type="button" class="link" onClick={() => setCountAll('yes')}>
          Count all keys
        </button>
      ) : null}
      {isIncomplete && countAll !== undefined ? (
        <p class="quiet">Counting timed out, so the count is incomplete.</p>
      ) : null}
      <ErrorMessage text={failure} />
    </>
  );
}

export function BucketView({ bucket }: { readonly bucket: BucketSummary }) {
  const { name, source, merge } = bucket;
  const { response, failure, reload } = useQuery('bucket', { bucket: name }, () => refreshMs);
  return (
    <>
      <section class="card">
        <div class="side">
          <h2>
            <a href={viewUrlOf('buckets')}>Buckets</a> / {name}
            <MirrorTag bucket={bucket} />
          </h2>
          <a class="button" href={viewUrlOf('keys', { bucket: name })}>
            Browse keys
          </a>
        </div>
        <p class="quiet">
          {kindText(bucket)}
          {source === null ? null : (
            <>
              ; <a href={viewUrlOf('mirrors')}>follows {source}</a>
            </>
          )}
        </p>
        <BucketSizePanel bucket={name} />
        <ErrorMessage text={failure} />
      </section>
      {response === undefined || merge !== null ? null : (
        <Indexes bucket={name} indexes={response.indexes} onDone={reload} />
      )}
      {response === undefined ? null : (
        <BucketSettingsForm bucket={bucket} settings={response.settings} onDone={reload} />
      )}
    </>
  );
}
