/** The page of one bucket: its size, its indexes and its settings. */
import { useState } from 'preact/hooks';
import type { BucketSummary } from '../../messages/keys.js';
import { viewUrlOf } from '../address.js';
import { useQuery } from '../api/query-hooks.js';
import { StaleNotice } from '../components/notices.js';
import { Indexes } from './bucket-indexes.js';
import { kindText } from './bucket-kinds.js';
import { BucketSettingsForm } from './bucket-settings.js';
import { keyCountText, sizeText, useBucketSizes } from './bucket-sizes.js';

const refreshMs = 3000;

export const MirrorTag = ({ bucket: { source } }: { readonly bucket: BucketSummary }) =>
  source === null ? null : (
    <span class="tag" title={`Mirror of ${source}`}>
      mirror
    </span>
  );

function BucketSizePanel({ bucket }: { readonly bucket: string }) {
  const [countAll, setCountAll] = useState<'yes'>();
  const reading = useBucketSizes([bucket], countAll);
  const size = reading.sizes.get(bucket);
  const isIncomplete = size?.isComplete === false && reading.response !== undefined;
  return (
    <>
      <StaleNotice reading={reading} />
      <dl class="figures">
        <div>
          <dt>Keys</dt>
          <dd>{keyCountText(size)}</dd>
        </div>
        <div>
          <dt>Size in one replica</dt>
          <dd>{sizeText(size)}</dd>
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
    </>
  );
}

export function BucketView({ bucket }: { readonly bucket: BucketSummary }) {
  const { name, source, merge } = bucket;
  const reading = useQuery('bucket', { bucket: name }, () => refreshMs);
  const { response, reload } = reading;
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
      </section>
      <StaleNotice reading={reading} />
      {response === undefined || merge !== null ? null : (
        <Indexes bucket={name} indexes={response.indexes} onDone={reload} />
      )}
      {response === undefined ? null : (
        <BucketSettingsForm bucket={bucket} settings={response.settings} onDone={reload} />
      )}
    </>
  );
}
