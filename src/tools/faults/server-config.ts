/** The configuration of the fault server: a JSON file that the supervisor writes. */
import { messageOf, RingraftError, readTextFile } from '../../base/index.js';
import { JsonFieldReader } from './json-field-reader.js';
import type { NetnsPlan } from './netns/netns-plan.js';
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

type CommonConfig = {
  /** Set if the brokers are secured. */
  readonly login?: ProberLogin;
  readonly controlSocket: string;
  /** The hosts in cluster order: each broker dials the later ones. */
  readonly hosts: readonly FaultHost[];
};

/** A proxy between a node and one port of its broker. The node connects to `listenPort`. */
type ProxiedNode = { readonly node: string; readonly listenPort: number; readonly targetPort: number };

export type ProxyServerConfig = CommonConfig & {
  readonly backEnd: 'proxy';
  readonly pairs: readonly ProxiedPair[];
  readonly nodes: readonly ProxiedNode[];
};

export type NetnsServerConfig = CommonConfig & { readonly backEnd: 'netns'; readonly netns: NetnsPlan };

export type FaultServerConfig = ProxyServerConfig | NetnsServerConfig;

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

const readNetns = (reader: JsonFieldReader): NetnsPlan => ({
  id: reader.field('id').text(),
  router: reader.field('router').text(),
  subnet: reader.field('subnet').text(),
  rootDevice: reader.field('rootDevice').text(),
  rootAddress: reader.field('rootAddress').text(),
  gatewayAddress: reader.field('gatewayAddress').text(),
  hosts: reader.field('hosts').items((hostReader) => ({
    node: hostReader.field('node').text(),
    namespace: hostReader.field('namespace').text(),
    device: hostReader.field('device').text(),
    address: hostReader.field('address').text(),
    gatewayAddress: hostReader.field('gatewayAddress').text(),
  })),
});

/** Throws CONFIG if the configuration is invalid. */
export function parseFaultServerConfig(value: unknown): FaultServerConfig {
  const reader = new JsonFieldReader(value, 'config', 'CONFIG');
  const commonConfig: CommonConfig = {
    controlSocket: reader.field('controlSocket').text(),
    hosts: reader.field('hosts').items(readHost),
    ...reader.field('login').optional((login) => ({ login: readLogin(login) })),
  };
  const backEnd = reader.field('backEnd').oneOf(['proxy', 'netns']);
  if (backEnd === 'netns') return { ...commonConfig, backEnd, netns: readNetns(reader.field('netns')) };
  const pairs = reader.field('pairs').items(readPair);
  return { ...commonConfig, backEnd, pairs, nodes: reader.field('nodes').items(readNode) };
}

export function readFaultServerConfig(path: string): FaultServerConfig {
  let value: unknown;
  try {
    value = JSON.parse(readTextFile(path));
  } catch (cause) {
    throw new RingraftError('CONFIG', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
  return parseFaultServerConfig(value);
}
