/** The parts of every nats-server configuration that kvctl writes. */

/** The figure is `largePayloadBytes`. */
export const maxPayloadConfig = `# Values of 1 MiB need this. Give every server the same figure.
max_payload: 2MB
`;

/**
 * The ping settings that determine how fast nats-server drops a silent connection. Until it drops a silent route, it
 * sends a share of all plain requests into it. These are top-level settings, which also apply to clients: servers
 * before 2.10.10 refuse them inside `cluster`. A shorter interval
 * can interrupt the handshake of a distant client.
 */
export const pingConfig = `# Drop a silent route or client after 10 s. With the defaults, requests are lost for minutes in a partition.
ping_interval: "2s"
ping_max: 4
`;

/** Whether this release of nats-server skips the ping of a route that it has written to within the interval, as all before 2.9.16 do. */
export function postponesRoutePings(version: string): boolean {
  const [, major, minor, patch] = (/(\d+)\.(\d+)\.(\d+)/.exec(version) ?? []).map(Number);
  return major === 2 && minor !== undefined && (minor < 9 || (minor === 9 && (patch ?? 0) < 16));
}
