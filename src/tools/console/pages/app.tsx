/** The frame around all views: the cluster's name, its health indicator and the navigation. */
import { useEffect, useRef } from 'preact/hooks';
import { type PageAddress, useAddress, viewUrlOf } from './address.js';
import { PollContext, type PollState, usePolls } from './api/polls.js';
import { BucketsView } from './buckets/buckets-view.js';
import { ClusterView } from './cluster/cluster-view.js';
import { HealthBadge, HealthBanner, healthOf } from './cluster/health.js';
import { KeysView } from './keys/keys-view.js';
import { LocksView } from './locks-view.js';
import { MirrorsView } from './mirrors-view.js';
import { SlowLogView } from './slow-view.js';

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
  ['slow', SlowLogView],
]);

function CurrentView({ view, query, polls }: PageAddress & { readonly polls: PollState }) {
  const { cluster } = polls;
  const SelectedView = dataViews.get(view);
  if (cluster === undefined || SelectedView === undefined) return <ClusterView {...polls} />;
  const { buckets } = cluster;
  return (
    <>
      <HealthBanner polls={polls} isBrief />
      <SelectedView buckets={buckets} query={query} />
    </>
  );
}

/** The bucket that was chosen last, while it exists, so that a change of view keeps it. */
function useLastBucket(query: URLSearchParams, { cluster }: PollState): string | undefined {
  const lastBucket = useRef<string | undefined>(undefined);
  lastBucket.current = query.get('bucket') ?? lastBucket.current;
  return cluster?.buckets.find(({ name }) => name === lastBucket.current)?.name;
}

export function App() {
  const { view, query } = useAddress();
  const polls = usePolls();
  const bucket = useLastBucket(query, polls);
  const name = polls.cluster?.cluster;
  const health = healthOf(polls);
  useEffect(() => {
    document.title = `${health === 'healthy' || health === 'connecting' ? '' : '⚠ '}${name ?? 'Ringraft'}`;
  }, [name, health]);
  return (
    <>
      <header class="frame">
        <a class="name" href={viewUrlOf('')}>
          <img src="icon.svg" alt="" width="24" height="24" />
          <span>Ringraft</span>
          {name === undefined ? null : <span class="cluster-name">{name}</span>}
          <HealthBadge polls={polls} />
        </a>
        <nav>
          {views.map(({ name: viewName, title }) => (
            <a
              key={viewName}
              href={viewUrlOf(viewName, viewName === 'keys' ? { bucket } : {})}
              aria-current={viewName === view ? 'page' : undefined}
            >
              {title}
            </a>
          ))}
        </nav>
      </header>
      <main>
        <PollContext.Provider value={polls}>
          <CurrentView view={view} query={query} polls={polls} />
        </PollContext.Provider>
      </main>
    </>
  );
}
