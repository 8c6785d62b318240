/** Translates link shapes into input for iptables-restore and `tc -batch`. Pure. */
import type { LinkShape } from '../../../src/tools/faults/shaping.js';

/** One direction between two hosts, as the router sees it. */
export type RoutedLink = {
  readonly fromAddress: string;
  readonly toAddress: string;
  /** The router's interface towards the receiver. */
  readonly device: string;
  readonly shape: LinkShape;
};

/** A link between a node and its broker, inside one namespace. */
export type LocalLink = { readonly direction: 'toBroker' | 'toNode'; readonly shape: LinkShape };

const formatProbability = (share: number): string => share.toFixed(6);

/** Returns the end of an iptables rule that drops the shape's lost packets, or undefined if it loses none. */
function dropRuleOf({ cut, lossShare }: LinkShape): string | undefined {
  if (cut) return '-j DROP';
  if (lossShare > 0) return `-m statistic --mode random --probability ${formatProbability(lossShare)} -j DROP`;
  return undefined;
}

/** A complete filter table. iptables-restore replaces the old table with it atomically. */
const filterTable = (rules: readonly string[]): string =>
  ['*filter', ':INPUT ACCEPT [0:0]', ':FORWARD ACCEPT [0:0]', ':OUTPUT ACCEPT [0:0]', ...rules, 'COMMIT', ''].join(
    '\n',
  );

export const routerIptablesRules = (links: readonly RoutedLink[]): string =>
  filterTable(
    links.flatMap(({ fromAddress, toAddress, shape }) => {
      const dropRule = dropRuleOf(shape);
      return dropRule === undefined ? [] : [`-A FORWARD -s ${fromAddress} -d ${toAddress} ${dropRule}`];
    }),
  );

export const hostIptablesRules = (links: readonly LocalLink[], brokerPorts: readonly number[]): string =>
  filterTable(
    links.flatMap(({ direction, shape }) => {
      const dropRule = dropRuleOf(shape);
      const portOption = direction === 'toNode' ? 'sport' : 'dport';
      return dropRule === undefined
        ? []
        : brokerPorts.map((port) => `-A INPUT -i lo -p tcp --${portOption} ${port} ${dropRule}`);
    }),
  );

/** A rate above any real traffic on these links, and so in effect unlimited. */
const unlimitedRate = '10gbit';
const firstClassId = 0x10;

const needsNetem = ({ delayMs, jitterMs }: LinkShape): boolean => delayMs > 0 || jitterMs > 0;

const needsQueue = (shape: LinkShape): boolean => needsNetem(shape) || Number.isFinite(shape.bytesPerSecond);

function tcClassCommands({ fromAddress, device, shape }: RoutedLink, classIndex: number): readonly string[] {
  const id = (firstClassId + classIndex).toString(16);
  // In tc, `bps` means bytes per second.
  const rate = Number.isFinite(shape.bytesPerSecond) ? `${Math.ceil(shape.bytesPerSecond)}bps` : unlimitedRate;
  const netem = `qdisc add dev ${device} parent 1:${id} handle ${id}: netem limit 100000`;
  return [
    `class add dev ${device} parent 1: classid 1:${id} htb rate ${rate} quantum 1514`,
    `filter add dev ${device} parent 1: protocol ip prio 1 u32 match ip src ${fromAddress}/32 flowid 1:${id}`,
    ...(needsNetem(shape) ? [`${netem} delay ${shape.delayMs}ms ${shape.jitterMs}ms`] : []),
  ];
}

/**
 * Returns the tc commands for the outgoing traffic of each router interface. They are empty if the interface needs no
 * queue.
 */
export function tcCommandsByDevice(links: readonly RoutedLink[]): ReadonlyMap<string, readonly string[]> {
  const devices = [...new Set(links.map(({ device }) => device))];
  return new Map(
    devices.map((device) => {
      const queuedLinks = links.filter((link) => link.device === device && needsQueue(link.shape));
      if (queuedLinks.length === 0) return [device, []];
      const rootCommands = [
        `qdisc add dev ${device} root handle 1: htb default 1`,
        `class add dev ${device} parent 1: classid 1:1 htb rate ${unlimitedRate} quantum 60000`,
      ];
      return [device, [...rootCommands, ...queuedLinks.flatMap(tcClassCommands)]];
    }),
  );
}
