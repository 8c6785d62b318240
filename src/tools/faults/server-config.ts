/** The configuration of the fault server: a JSON file that the supervisor writes. */
import { messageOf, RingraftError, readTextFile } from '../../base/index.js';
import { JsonFieldReader } from './json-field-reader.js';
import type { ProxiedPair } from './proxy/proxy-back-end.js';

/** A node, and the direct address of its broker, which the prober uses. */
export type FaultHost = {
  readonly node: string;
  readonly address: string;
  readonly clientPort: number;
  readonly leafPort?: number;
};

type ProberLogin = {
  readonly tls: { readonly caFile: string };
  readonly nkeySeedFile: string;
  readonly inboxPrefix: string;
};

/** What the server needs with any back end. */
export type FaultServerConfig = {
  /** Set if the brokers are secured. */
  readonly login?: ProberLogin;
  readonly controlSocket: string;
  /** The hosts in cluster order: each broker dials the later ones. */
  readonly hosts: readonly FaultHost[];
};

/** A proxy between a node and one port of its broker. The node connects to `listenPort`. */
type ProxiedNode = { readonly node: string; readonly listenPort: number; readonly targetPort: number };

export type ProxyServerConfig = FaultServerConfig & {
  readonly pairs: readonly ProxiedPair[];
  readonly nodes: readonly ProxiedNode[];
};

const readHost = (reader: JsonFieldReader): FaultHost => ({
  node: reader.field('node').text(),
  address: reader.field('address').text(),
  clientPort: reader.field('clientPort').port(),
  ...reader.field('leafPort').optional((port) => ({ leafPort: port.port() })),
});

const readLogin = (reader: JsonFieldReader): ProberLogin => ({
  tls: { caFile: reader.field('tls').field('caFile').text() },
  nkeySeedFile: reader.field('nkeySeedFile').text(),
  inboxPrefix: reader.field('inboxPrefix').text(),
});

const readPorts = (reader: JsonFieldReader): { readonly listenPort: number; readonly targetPort: number } => ({
  listenPort: reader.field('listenPort').port(),
  targetPort: reader.field('targetPort').port(),
});

const readPair = (reader: JsonFieldReader): ProxiedPair => ({
  from: reader.field('from').text(),
  to: reader.field('to').text(),
  ...readPorts(reader),
});

const readNode = (reader: JsonFieldReader): ProxiedNode => ({
  node: reader.field('node').text(),
  ...readPorts(reader),
});

/** Throws CONFIG if the configuration is invalid. */
export function parseFaultServerConfig(value: unknown): ProxyServerConfig {
  const reader = new JsonFieldReader(value, 'config', 'CONFIG');
  return {
    controlSocket: reader.field('controlSocket').text(),
    hosts: reader.field('hosts').items(readHost),
    ...reader.field('login').optional((login) => ({ login: readLogin(login) })),
    pairs: reader.field('pairs').items(readPair),
    nodes: reader.field('nodes').items(readNode),
  };
}

export function readFaultServerConfig(path: string): ProxyServerConfig {
  let value: unknown;
  try {
    value = JSON.parse(readTextFile(path));
  } catch (cause) {
    throw new RingraftError('CONFIG', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
  return parseFaultServerConfig(value);
}
