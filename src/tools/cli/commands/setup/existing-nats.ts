/** `kvctl init --secure --account`: the options that describe an existing NATS, and what its operator must add to it. */
import { isIP } from 'node:net';
import {
  hasTlsScheme,
  messageOf,
  parseNatsAddress,
  RingraftError,
  readTextFile,
  validateNatsAddress,
} from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { type JetStreamSubjects, loadConfig } from '../../../../protocol/config/index.js';
import {
  accountAdditionsText,
  type ExistingServers,
  fileNames,
  type SecuredDirectory,
} from '../../../security/index.js';
import type { Context } from '../../frame/context.js';
import { isHost, leafPortOf, portOf } from './initial-config.js';
import { printTransactionLimits } from './reload-instructions.js';

export type ExistingNats = ExistingServers & { readonly account: string; readonly leafPort: number };

type ExistingNatsChoices = { readonly ca: string | undefined; readonly leafPort: string | undefined };

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function parseServer(url: string) {
  const address = parseNatsAddress(url);
  const { host, port, shown, user, token } = address;
  const problem = validateNatsAddress(url);
  if (problem !== undefined) throw badRequest(problem);
  if (user !== undefined || token !== undefined)
    throw badRequest('--server must not contain a login, because every application gets these URLs');
  if (!isHost(host) || port < 1 || port > 65_535)
    throw badRequest(`invalid --server ${JSON.stringify(shown)}: use nats://HOST:PORT or tls://HOST:PORT`);
  return address;
}

/** Every application gets a copy of the file, so it must not contain a key. */
function readAuthority(path: string): string {
  let text: string;
  try {
    text = readTextFile(path);
  } catch (cause) {
    throw new RingraftError('CONFIG', `cannot read --ca ${path}: ${messageOf(cause)}`, { cause });
  }
  if (text.includes('CERTIFICATE-----') && !text.includes('PRIVATE KEY')) return text;
  throw badRequest(`--ca ${path} must contain certificates in PEM format, and no private key`);
}

/** Nothing is sent to the servers, which do not know the logins yet. */
export function parseExistingNats(context: Context, account: string, choices: ExistingNatsChoices): ExistingNats {
  if (!/^[A-Za-z0-9_][\w-]*$/.test(account))
    throw badRequest(`invalid --account ${JSON.stringify(account)}: use a name from \`accounts\` of nats-server`);
  const urls = (context.args.server ?? '').split(',').filter((url) => url.trim() !== '');
  const addresses = urls.map(parseServer);
  const [firstAddress] = addresses;
  if (firstAddress === undefined)
    throw badRequest('--account requires --server with the URLs of the NATS servers, separated by commas');
  const hasTls = choices.ca !== undefined || addresses.some(hasTlsScheme);
  const urlOf = (host: string, port: number): string =>
    `${hasTls ? 'tls' : 'nats'}://${isIP(host) === 6 ? `[${host}]` : host}:${port}`;
  const leafPortFor = (port: number): number =>
    choices.leafPort === undefined ? leafPortOf(port) : portOf(choices.leafPort, '--leaf-port');
  return {
    account,
    hasTls,
    urls: addresses.map(({ host, port }) => urlOf(host, port)),
    leafUrls: addresses.map(({ host, port }) => urlOf(host, leafPortFor(port))),
    leafPort: leafPortFor(firstAddress.port),
    authorityPem: choices.ca === undefined ? undefined : readAuthority(choices.ca),
  };
}

/** Names settings but no values, because the URLs of leafnode ports may contain a password. */
export function warnOfUncopiedSettings(context: Context, sourcePath: string, servers: ExistingServers): void {
  const { nats, jetstreamLeafServers = [] } = loadConfig(sourcePath);
  const tlsNames = (['caFile', 'certFile', 'keyFile', 'handshakeFirst'] as const)
    .filter((name) => nats.tls?.[name] && (name !== 'caFile' || servers.authorityPem === undefined))
    .map((name) => `nats.tls.${name}`);
  const losesTls = nats.tls !== undefined && !servers.hasTls;
  const names = [
    ...(losesTls && tlsNames.length === 0 ? ['nats.tls'] : tlsNames),
    ...(jetstreamLeafServers.every((url) => servers.leafUrls.includes(url)) ? [] : ['jetstreamLeafServers']),
  ];
  if (names.length === 0) return;
  context.warn(
    `these settings were not copied from ${sourcePath}: ${names.join(', ')}. If NATS requires them, set them in the new *.config.json files`,
  );
}

/** The text is valid in a configuration of nats-server, so that it can be pasted with its explanation. */
export async function printAccountAdditions(
  context: Context,
  { directory, files, users, state }: SecuredDirectory,
  nats: ExistingNats,
  { jetstreamDefault }: JetStreamSubjects,
  nextCommands: readonly string[],
): Promise<void> {
  const usersFile = fileNames.accountUsers;
  const hasDefaultDomain = jetstreamDefault === true;
  const serverSettings = accountAdditionsText({ ...nats, cluster: state.cluster, usersFile, users, hasDefaultDomain });
  const text = `# Wrote ${pluralize(files.length, 'file')} in ${directory}.
# Copy ${usersFile} beside the configuration of every nats-server, merge these settings
# into the blocks that it already has, and restart it (docs/existing-nats.md).
# Then start the nodes, and check the cluster:
${nextCommands.map((command) => `#   ${command}\n`).join('')}${serverSettings}`;
  printTransactionLimits(context.io, state);
  await context.print({ directory, files, users, serverSettings }, text);
  if (nats.leafUrls.some((url) => parseNatsAddress(url).port !== nats.leafPort))
    context.io.err.write(`note: each server needs its own leafnode port: ${nats.leafUrls.join(', ')}\n`);
}
