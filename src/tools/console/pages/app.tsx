/** The frame around all views: the cluster's name, its health indicator and the navigation. */
import { useEffect } from 'preact/hooks';
import { type Address, addressOf, useAddress } from './address.js';
import { BucketsView } from './buckets-view.js';
import { ClusterView } from './cluster-view.js';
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

const stateOf = ({ cluster, failure }: Polls): 'unknown' | 'well' | 'unwell' => {
  if (failure !== undefined) return 'unwell';
  if (cluster === undefined) return 'unknown';
  return cluster.isWell ? 'well' : 'unwell';
};

function View({ view, query, looks }: Address & { readonly looks: Polls }) {
  const { cluster } = looks;
  const Shown = dataViews.get(view);
  if (cluster === undefined || Shown === undefined) return <ClusterView {...looks} />;
  const { buckets } = cluster;
  return (
    <>
      {looks.failure === undefined ? null : <p class="failure">{looks.failure}</p>}
      <Shown buckets={buckets} query={query} />
    </>
  );
}

export function App() {
  const { view, query } = useAddress();
  const looks = useLooks();
  const name = looks.cluster?.cluster;
  const state = stateOf(looks);
  useEffect(() => {
    document.title = `${state === 'unwell' ? '⚠ ' : ''}${name ?? 'Ringraft'}`;
  }, [name, state]);
  return (
    <>
      <header class="frame">
        <a class="name" href={addressOf('')}>
          <img src="icon.svg" alt="" width="24" height="24" />
          <span>{name ?? 'Ringraft'}</span>
          <span
            class={`light ${state}`}
            role="img"
            aria-label={state}
            title={looks.failure ?? looks.cluster?.sentence}
          />
        </a>
        <nav>
          {views.map(({ name: each, title }) => (
            <a key={each} href={addressOf(each)} aria-current={each === view ? 'page' : undefined}>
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
