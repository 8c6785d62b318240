/** Subscribes to the console's cluster polls, which arrive every two seconds while the page is visible. */
import { useEffect, useState } from 'preact/hooks';
import type { ClusterSummary, PollResult, Sample } from '../messages/cluster.js';

const keptMs = 10 * 60_000;
/** Even a poll in which every request times out takes less time. */
const maxSilenceMs = 15_000;

export type Polls = {
  readonly samples: readonly Sample[];
  /** The last known state, or undefined before the first successful poll. */
  readonly cluster: ClusterSummary | undefined;
  /** The reason why the current state is unavailable. */
  readonly failure: string | undefined;
};

/**
 * Keeps a subscription open only while the page is visible, because all tabs share the browser's few connections per
 * host.
 */
export function whileVisible(begin: () => () => void): () => void {
  let end: (() => void) | undefined;
  const look = (): void => {
    if (document.hidden) {
      end?.();
      end = undefined;
    } else end ??= begin();
  };
  document.addEventListener('visibilitychange', look);
  look();
  return () => {
    document.removeEventListener('visibilitychange', look);
    end?.();
  };
}

const withLook = ({ samples, cluster }: Polls, { sample, ...look }: PollResult): Polls => ({
  samples: [...samples.filter(({ atMs }) => atMs > sample.atMs - keptMs && atMs < sample.atMs), sample],
  cluster: look.cluster ?? cluster,
  failure: look.failure,
});

export function useLooks(): Polls {
  const [looks, setLooks] = useState<Polls>({ samples: [], cluster: undefined, failure: undefined });
  useEffect(
    () =>
      whileVisible(() => {
        const source = new EventSource('looks');
        source.addEventListener('samples', ({ data }) => setLooks((old) => ({ ...old, samples: JSON.parse(data) })));
        const fail = (): void =>
          setLooks((old) => ({ ...old, failure: 'kvctl ui is not responding. Check that it is still running.' }));
        // A console that hangs, or a tunnel that has broken, leaves the connection open.
        let watchdog = setTimeout(fail, maxSilenceMs);
        source.addEventListener('look', ({ data }) => {
          clearTimeout(watchdog);
          watchdog = setTimeout(fail, maxSilenceMs);
          setLooks((old) => withLook(old, JSON.parse(data)));
        });
        source.addEventListener('error', fail);
        return () => {
          clearTimeout(watchdog);
          source.close();
        };
      }),
    [],
  );
  return looks;
}
