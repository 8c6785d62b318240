/** The table of nodes. On a narrow screen each row becomes a card. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { ClusterSummary, NodeSummary } from '../../messages/cluster.js';
import { messageOf, sendCommand } from '../api/http-client.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { StaleNotice } from '../components/notices.js';
import { bytesText, countText, durationText } from '../quantities.js';
import { type NodeAction, nodeActionOf } from './node-actions.js';
import { Swatch } from './node-mark.js';

type NodeTableColumn = {
  readonly title: string;
  readonly isText?: boolean;
  readonly render: (node: NodeSummary) => ComponentChildren;
};

const formatOrDash = (value: number | null, format: (value: number) => string = countText): string =>
  value === null ? '–' : format(value);

const columns: readonly NodeTableColumn[] = [
  { title: 'Zone', isText: true, render: ({ zone }) => zone },
  { title: 'Operations/s', render: ({ operationsPerSecond }) => formatOrDash(operationsPerSecond) },
  { title: 'Data shards led', render: ({ leaders }) => formatOrDash(leaders) },
  { title: 'Data shard replicas', render: ({ replicas }) => formatOrDash(replicas) },
  {
    title: 'Memory',
    render: ({ memoryBytes, memoryParts }) => (
      <span title={memoryParts.map(([name, bytes]) => `${name}: ${bytesText(bytes)}`).join('\n')}>
        {formatOrDash(memoryBytes, bytesText)}
      </span>
    ),
  },
  { title: 'Disk free', render: ({ diskFreeBytes }) => formatOrDash(diskFreeBytes, bytesText) },
  { title: 'Uptime', render: ({ uptimeMs }) => formatOrDash(uptimeMs, durationText) },
  { title: 'Version', render: ({ version }) => version ?? '–' },
];

/** Returns the label and the style class of a node's state. */
function stateLabelOf({ state, condition, leaving, canBeReplaced, isHeardByPeers }: NodeSummary): {
  readonly text: string;
  readonly kind: string;
} {
  if (condition === 'draining' && state === 'up') {
    return { text: canBeReplaced ? `draining, ${leaving} to go` : 'draining, blocked', kind: 'busy' };
  }
  if (isHeardByPeers) return { text: 'running, out of reach', kind: 'busy' };
  if (condition === 'drained') return { text: state === 'up' ? 'drained' : 'drained, stopped', kind: 'busy' };
  if (state === 'silent') return { text: 'not responding', kind: 'bad' };
  if (state === 'down') return { text: leaving > 0 && canBeReplaced ? 'down, being replaced' : 'down', kind: 'bad' };
  return { text: 'up', kind: 'good' };
}

const confirmations = {
  drain: {
    title: 'Drain this node?',
    text: 'Its replicas and leaderships move to other nodes, and then it can be stopped. Recommission undoes this.',
    buttonLabel: 'Drain',
  },
  decommission: {
    title: 'Remove this node permanently?',
    text: 'The node leaves the cluster. If it still has replicas, it is drained first: remove it again afterwards.',
    buttonLabel: 'Remove',
  },
} as const;

const blockedDrainMessage = 'Its replicas cannot move now: that requires a spare node, and a majority in every shard';

function NodeActions({ id, condition, state, replicas, canBeReplaced }: NodeSummary) {
  const [action, setAction] = useState<NodeAction>();
  const [failure, setFailure] = useState<string>();
  const isBlocked = !canBeReplaced && replicas !== 0;
  const recommission = async (): Promise<void> => {
    try {
      await sendCommand('recommission', { node: id });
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
      {nodeActionOf({ condition, state }) === 'drain' ? (
        <button
          type="button"
          disabled={isBlocked}
          title={isBlocked ? blockedDrainMessage : undefined}
          onClick={() => setAction('drain')}
        >
          Drain ...
        </button>
      ) : (
        <button type="button" class="danger" onClick={() => setAction('decommission')}>
          Remove ...
        </button>
      )}
      {action === undefined ? null : (
        <ConfirmDialog
          {...confirmations[action]}
          name={id}
          onConfirm={(typedName) => sendCommand(action, { node: id, typed: typedName })}
          onClose={() => setAction(undefined)}
        />
      )}
    </td>
  );
}

type RowProps = { node: NodeSummary; nodeIndex: number; isManager: boolean };

function NodeRow({ node, nodeIndex, isManager }: RowProps) {
  const { text, kind: styleClass } = stateLabelOf(node);
  return (
    <tr>
      <th scope="row">
        <Swatch nodeIndex={nodeIndex} />
        {node.id}
        {isManager ? (
          <span class="tag" title="This node decides where replicas are placed">
            manager
          </span>
        ) : null}
      </th>
      <td data-title="State">
        <span class={`state ${styleClass}`}>{text}</span>
      </td>
      {columns.map(({ title, isText, render }) => (
        <td key={title} data-title={title} class={isText ? undefined : 'figure'}>
          {render(node)}
        </td>
      ))}
      <NodeActions {...node} />
    </tr>
  );
}

export function NodesTable({ nodes, manager, leaders, receivers }: ClusterSummary) {
  return (
    <section class="card">
      <h2>Nodes</h2>
      <StaleNotice />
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
          {nodes.map((node, nodeIndex) => (
            <NodeRow key={node.id} node={node} nodeIndex={nodeIndex} isManager={node.id === manager} />
          ))}
        </tbody>
      </table>
      <details class="quiet">
        <summary>Details</summary>
        <p>
          These counts exclude the system shard, which holds the cluster map. <code>kvctl status</code> includes it.
        </p>
        <p>Leaders are {leaders}.</p>
        <p>Receivers of plain requests: {receivers}.</p>
      </details>
    </section>
  );
}
