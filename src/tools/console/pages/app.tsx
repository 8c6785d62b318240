/** The frame around all views: the cluster's name, its health indicator and the navigation. */
import { useEffect, useRef } from 'preact/hooks';
import { type Address, addressOf, useAddress } from './address.js';
import { BucketsView } from './buckets-view.js';
import { ClusterView } from './cluster-view.js';
import { Health, HealthMark, healthOf } from './health.js';
import { KeysView } from './keys-view.js';
import { LocksView } from './locks-view.js';
import { MirrorsView } from './mirrors-view.js';
import { type Polls, useLooks } from './polls.js';
import { SlowView } from './slow-view.js';

const views = [
  { name: '', title: 'Cluster' },
  { name: 'keys', title: 'Keys' },
  { name: 'buckets', title: 'Buckets' },
  { name: 'locks', title: 'Locks' },
  { name: 'mirrors', title: 'Mirrors' },
  { name: 'slow', title: 'Slow log' },
] as const;

const dataViews = new Map([
  ['keys', KeysView],
  ['buckets', BucketsView],
  ['locks', LocksView],
  ['mirrors', MirrorsView],
  ['slow', SlowView],
]);

function View({ view, query, looks }: Address & { readonly looks: Polls }) {
  const { cluster } = looks;
  const Shown = dataViews.get(view);
  if (cluster === undefined || Shown === undefined) return <ClusterView {...looks} />;
  const { buckets } = cluster;
  return (
    <>
      <Health looks={looks} isBrief />
      <Shown buckets={buckets} query={query} />
    </>
  );
}

/** The views that show one bucket at a time. */
const bucketViews: readonly string[] = ['keys', 'locks'];

/** The bucket that was chosen last, while it exists, so that a change of view keeps it. */
function useLastBucket(query: URLSearchParams, { cluster }: Polls): string | undefined {
  const last = useRef<string | undefined>(undefined);
  last.current = query.get('bucket') ?? last.current;
  return cluster?.buckets.find(({ name }) => name === last.current)?.name;
}

export function App() {
  const { view, query } = useAddress();
  const looks = useLooks();
  const bucket = useLastBucket(query, looks);
  const name = looks.cluster?.cluster;
  const state = healthOf(looks);
  useEffect(() => {
    document.title = `${state === 'healthy' || state === 'connecting' ? '' : '⚠ '}${name ?? 'Ringraft'}`;
  }, [name, state]);
  return (
    <>
      <header class="frame">
        <a class="name" href={addressOf('')}>
          <img src="icon.svg" alt="" width="24" height="24" />
          <span>{name ?? 'Ringraft'}</span>
          <HealthMark looks={looks} />
        </a>
        <nav>
          {views.map(({ name: each, title }) => (
            <a
              key={each}
              href={addressOf(each, bucketViews.includes(each) ? { bucket } : {})}
              aria-current={each === view ? 'page' : undefined}
            >
              {title}
            </a>
          ))}
        </nav>
      </header>
      <main>
        <View view={view} query={query} looks={looks} />
      </main>
    </>
  );
}
