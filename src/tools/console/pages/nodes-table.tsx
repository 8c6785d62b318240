/** The table of nodes. On a narrow screen each row becomes a card. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { NodeSummary } from '../messages/cluster.js';
import { messageOf, order } from './http-client.js';
import { Swatch } from './node-mark.js';
import { ageText, bytesText, countText } from './quantities.js';
import { TypedConsent } from './typed-consent.js';

type Column = {
  readonly title: string;
  readonly isText?: boolean;
  readonly show: (node: NodeSummary) => ComponentChildren;
};

const figure = (value: number | null, text: (value: number) => string = countText): string =>
  value === null ? '–' : text(value);

const columns: readonly Column[] = [
  { title: 'Zone', isText: true, show: ({ zone }) => zone },
  { title: 'Operations/s', show: ({ operationsPerSecond }) => figure(operationsPerSecond) },
  { title: 'Data shards led', show: ({ leaders }) => figure(leaders) },
  { title: 'Data shard replicas', show: ({ replicas }) => figure(replicas) },
  {
    title: 'Memory',
    show: ({ memoryBytes, memoryParts }) => (
      <span title={memoryParts.map(([name, bytes]) => `${name}: ${bytesText(bytes)}`).join('\n')}>
        {figure(memoryBytes, bytesText)}
      </span>
    ),
  },
  { title: 'Disk free', show: ({ diskFreeBytes }) => figure(diskFreeBytes, bytesText) },
  { title: 'Uptime', show: ({ uptimeMs }) => figure(uptimeMs, ageText) },
  { title: 'Version', show: ({ version }) => version ?? '–' },
];

/** Returns the label and the style class of a node's state. */
function stateOf({ state, condition, leaving, canBeReplaced }: NodeSummary): {
  readonly text: string;
  readonly kind: string;
} {
  if (condition === 'draining' && state === 'up') {
    return { text: canBeReplaced ? `draining, ${leaving} to go` : 'draining, blocked', kind: 'busy' };
  }
  if (condition === 'drained') return { text: state === 'up' ? 'drained' : 'drained, stopped', kind: 'busy' };
  if (state === 'silent') return { text: 'not responding', kind: 'bad' };
  if (state === 'down') return { text: leaving > 0 && canBeReplaced ? 'down, being replaced' : 'down', kind: 'bad' };
  return { text: 'up', kind: 'good' };
}

type NodeAction = 'drain' | 'decommission';

const consents = {
  drain: {
    title: 'Drain this node?',
    text: 'Its replicas and leaderships move to other nodes, and then it can be stopped. Recommission undoes this.',
    button: 'Drain',
  },
  decommission: {
    title: 'Remove this node permanently?',
    text: 'The node leaves the cluster. If it still has replicas, it is drained first: remove it again afterwards.',
    button: 'Remove',
  },
} as const;

const blockedDrain = 'Its replicas cannot move now: that requires a spare node, and a majority in every shard';

function NodeOrders({ id, condition, state, replicas, canBeReplaced }: NodeSummary) {
  const [doing, setDoing] = useState<NodeAction>();
  const [failure, setFailure] = useState<string>();
  const isBlocked = !canBeReplaced && replicas !== 0;
  const recommission = async (): Promise<void> => {
    try {
      await order('recommission', { node: id });
      setFailure(undefined);
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <td class="orders">
      {failure === undefined ? null : <span class="failure">{failure}</span>}
      {condition === 'draining' || condition === 'drained' ? (
        <button type="button" onClick={recommission}>
          Recommission
        </button>
      ) : null}
      {condition === 'up' && state === 'up' ? (
        <button
          type="button"
          disabled={isBlocked}
          title={isBlocked ? blockedDrain : undefined}
          onClick={() => setDoing('drain')}
        >
          Drain ...
        </button>
      ) : (
        <button type="button" class="danger" onClick={() => setDoing('decommission')}>
          Remove ...
        </button>
      )}
      {doing === undefined ? null : (
        <TypedConsent
          {...consents[doing]}
          name={id}
          onConsent={(typed) => order(doing, { node: id, typed })}
          onClose={() => setDoing(undefined)}
        />
      )}
    </td>
  );
}

type RowProps = { node: NodeSummary; place: number; isManager: boolean; isStale: boolean };

function NodeRow({ node, place, isManager, isStale }: RowProps) {
  const { text, kind } = isStale ? { text: 'unknown', kind: '' } : stateOf(node);
  return (
    <tr>
      <th scope="row">
        <Swatch place={place} />
        {node.id}
        {isManager ? (
          <span class="tag" title="This node decides where replicas are placed">
            manager
          </span>
        ) : null}
      </th>
      <td data-title="State">
        <span class={`state ${kind}`}>{text}</span>
      </td>
      {columns.map(({ title, isText, show }) => (
        <td key={title} data-title={title} class={isText ? undefined : 'figure'}>
          {show(node)}
        </td>
      ))}
      {isStale ? <td /> : <NodeOrders {...node} />}
    </tr>
  );
}

/** `isStale`: the nodes are from the last poll that succeeded, so their state is unknown. */
type TableProps = {
  nodes: readonly NodeSummary[];
  manager: string | null;
  leaders: string;
  receivers: string;
  isStale: boolean;
};

export function NodesTable({ nodes, manager, leaders, receivers, isStale }: TableProps) {
  return (
    <section class={isStale ? 'card stale' : 'card'}>
      <h2>Nodes</h2>
      <table class="rows">
        <thead>
          <tr>
            <th scope="col">Node</th>
            <th scope="col">State</th>
            {columns.map(({ title, isText }) => (
              <th key={title} scope="col" class={isText ? undefined : 'figure'}>
                {title}
              </th>
            ))}
            <th scope="col" aria-label="Actions" />
          </tr>
        </thead>
        <tbody>
          {nodes.map((node, place) => (
            <NodeRow key={node.id} node={node} place={place} isManager={node.id === manager} isStale={isStale} />
          ))}
        </tbody>
      </table>
      <p class="quiet">
        These counts exclude the system shard. <code>kvctl status</code> includes it.
      </p>
      <p>Leaders are {leaders}.</p>
      <p>Receivers: {receivers}.</p>
    </section>
  );
}
