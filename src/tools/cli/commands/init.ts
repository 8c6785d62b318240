/**
 * kvctl init: writes an initial configuration. With `--secure` it also writes the keys, certificates and permissions
 * with which NATS authenticates and authorizes clients.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { messageOf, payloadSetting, pingSettings, RingraftError } from '../../../base/index.js';
import { counted, shellWord } from '../../../base/text/index.js';
import { loadConfig, servesJetStream } from '../../../protocol/config/index.js';
import { defaultDomainSetting, leafAuthorization } from '../../../protocol/wire/index.js';
import { prepareStateDirectory } from '../../local-cluster/index.js';
import {
  applicationUser,
  changeSecureDirectory,
  createSecureDirectory,
  fileNames,
  grantText,
  parseApplications,
  refreshSecureDirectory,
  type SecureChange,
  type Secured,
  type UserName,
} from '../../security/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { inKebabCase } from '../frame/yargs.js';
import { bucketKindWords, firstBuckets, openBucketsWords } from '../parts/first-buckets.js';
import { defaultPort, firstConfig, knownConfig, leafPortOf, parseHost, portOf } from '../parts/first-config.js';
import { plainJetStreamNote, securedJetStreamNote } from '../parts/jetstream-access.js';
import { reportRefreshed } from '../parts/refreshed-rights.js';
import { type ReloadInstructions, reloadInstructions } from '../parts/reload-instructions.js';
import { localToSecure, securedStartLine } from '../parts/securing-local.js';
import { noteTransactionLimits } from '../parts/transaction-limits.js';

const changes = ['addApp', 'removeApp', 'rotateKey', 'renewCertificate'] as const;

const leafText = (port: number): string => `leafnodes {
  port: ${port}
  # If you add logins to this server, set the nodes' login here too. Before nats-server 2.12, this port stays open otherwise.
  # ${leafAuthorization}
}
`;

/** Returns the path if it wrote the file. The cluster does not need the file, so a failure is only a warning. */
function writeServerConfig({ configPath, io }: Context, port: number, leaf: string): string | undefined {
  const path = join(dirname(configPath), fileNames.server);
  if (existsSync(path)) {
    io.err.write(`${path} already exists, and was not changed\n`);
    if (leaf !== '')
      io.err.write(`note: JetStream KV clients can list and watch keys only if it has these settings:\n${leaf}`);
    return undefined;
  }
  const text = `# Written by kvctl init, for servers that you start yourself.\nport: ${port}\n${leaf}\n${payloadSetting}\n${pingSettings}`;
  try {
    writeFileSync(path, text, { flag: 'wx' });
  } catch (error) {
    io.err.write(`warning: could not write ${path}: ${messageOf(error)}\n`);
    return undefined;
  }
  io.err.write(`wrote ${path}, for servers that you start yourself\n`);
  return path;
}

/** Without `--secure`: writes the cluster configuration, and a nats-server configuration unless one exists. */
async function writePlain(context: Context, args: Arguments): Promise<void> {
  const { configPath, io } = context;
  if (existsSync(configPath) && !flag(args, 'force')) {
    throw new RingraftError('CONFLICT', `${configPath} already exists. Use --force to overwrite it`);
  }
  const hosts = texts(args, 'host').map(parseHost);
  const urlsOf = (port: number): string[] =>
    (hosts.length === 0 ? ['127.0.0.1'] : hosts).map((host) => `nats://${host}:${port}`);
  const first = firstConfig(context, args, undefined);
  // This file may be for an existing server without a leafnode port, so it names one only where clients depend on it.
  const leafPort = servesJetStream(first) ? leafPortOf(portOf(args)) : undefined;
  const config = {
    ...first,
    // Without users, every client may run admin commands anyway.
    ...(first.jetstreamDefault && { jetstreamManagesBuckets: true }),
    jetstreamLeafServers: leafPort && urlsOf(leafPort),
    nats: { servers: urlsOf(portOf(args)) },
  };
  writeFileSync(configPath, `${JSON.stringify(config, null, 2)}\n`);
  // A kvd that is started with this file keeps its data there too.
  prepareStateDirectory(context.stateDirectory);
  const next = ['kvctl up'];
  const leaf = (leafPort ? leafText(leafPort) : '') + (first.jetstreamDefault ? defaultDomainSetting() : '');
  const serverConfig = writeServerConfig(context, portOf(args), leaf);
  io.err.write(plainJetStreamNote(first));
  if (context.args.output === 'json') await write(io.out, json({ config: configPath, serverConfig, next }));
  else await write(io.out, `wrote ${configPath}; ${next[0]} starts the cluster on this machine\n`);
}

/** `--rotate-key` takes the name of an application, or one of the two built-in users, `node` and `admin`. */
const userOf = (name: string): UserName => (name === 'node' || name === 'admin' ? name : applicationUser(name));

function changeOf(args: Arguments): SecureChange | undefined {
  const hosts = texts(args, 'host').map(parseHost);
  if (changes.every((name) => args[name] === undefined)) return undefined;
  return {
    add: parseApplications(texts(args, 'addApp')),
    remove: texts(args, 'removeApp'),
    rotate: texts(args, 'rotateKey').map(userOf),
    renewCertificate: flag(args, 'renewCertificate'),
    hosts: hosts.length === 0 ? undefined : hosts,
  };
}

/** The options about the buckets of a new cluster. */
const bucketOptionIn = (args: Arguments): string | undefined =>
  args.bucketKind !== undefined ? '--bucket-kind' : args.buckets === undefined ? undefined : '--no-buckets';

function checkChange(args: Arguments): void {
  const made = ['app', 'port', 'nodes', 'jetstreamDomain', 'jetstreamDefault', 'force'].find(
    (name) => args[name] !== undefined,
  );
  if (made === undefined) return;
  const hows: Readonly<Record<string, string>> = {
    app: '--app is only for a new directory. Use --add-app to change an existing one',
    jetstreamDomain: `--jetstream-domain is only for a new directory. Set jetstreamDomain in the directory's ${fileNames.nodes}, then run kvctl init --secure DIR --refresh on its own`,
    jetstreamDefault: `--jetstream-default is only for a new directory. Set jetstreamDefault in the directory's ${fileNames.nodes}, then run kvctl init --secure DIR --refresh on its own`,
  };
  const how =
    hows[made] ?? `--${made} cannot be combined with --add-app, --remove-app, --rotate-key or --renew-certificate`;
  throw new RingraftError('BAD_REQUEST', how);
}

async function create(context: Context, args: Arguments, directory: string): Promise<Secured> {
  const applications = parseApplications(texts(args, 'app'));
  const hasFile = context.args.config !== undefined || existsSync(context.configPath);
  const found = localToSecure(context, args);
  const source = hasFile ? context.configPath : found?.source;
  const known = source === undefined ? undefined : knownConfig(source);
  const local = found?.config.cluster === known?.cluster ? found : undefined;
  const { jetstreamManagesBuckets = local?.config.jetstreamManagesBuckets, ...first } = firstConfig(
    context,
    args,
    known,
  );
  const { buckets, open } = firstBuckets(args, first.buckets, applications);
  // `kvctl up` serves JetStream KV clients without being asked to, so the user's file does not have the setting.
  const keepsJetStream =
    local?.config.jetstreamDefault === true && first.jetstreamDefault === undefined && !servesJetStream(first);
  const jetstreamDefault =
    args.jetstreamDefault === false && local !== undefined ? undefined : keepsJetStream || first.jetstreamDefault;
  const config = { ...first, jetstreamDefault, buckets };
  const kept = args.port === undefined ? local : undefined;
  if (local !== undefined) context.io.err.write(`securing the local cluster in ${context.stateDirectory}\n`);
  else if (known !== undefined) context.io.err.write(`securing the cluster of ${context.configPath}\n`);
  if (jetstreamManagesBuckets === true) {
    context.io.err.write(
      'note: jetstreamManagesBuckets is left out, because it would let applications remove their buckets. Create buckets for JetStream KV clients with `kvctl bucket create NAME --ordered`\n',
    );
  }
  const state = {
    cluster: config.cluster,
    subjectPrefix: config.subjectPrefix ?? 'kv',
    hosts: texts(args, 'host').map(parseHost),
    port: kept?.port ?? portOf(args),
    leafPort: kept?.leafPort ?? leafPortOf(portOf(args)),
    applications,
  };
  const how = { nowMs: context.clock.wallMs(), force: flag(args, 'force') };
  const secured = await createSecureDirectory(directory, state, config, how);
  loadConfig(join(directory, fileNames.nodes));
  const added =
    local === undefined ? [] : [...new Set([...open, ...buckets.slice(first.buckets.length).map(({ name }) => name)])];
  if (added.length > 0) {
    context.io.err.write(
      `note: if the cluster lacks these buckets, add them with \`kvctl bucket create\`: ${added.join(', ')}\n`,
    );
  } else if (open.length > 0) context.io.err.write(`note: ${openBucketsWords(args, open)}\n`);
  context.io.err.write(securedJetStreamNote(config, directory));
  return secured;
}

function nextAfterCreation({ directory }: Secured, nodes: readonly string[]): readonly string[] {
  const file = (name: string): string => shellWord(join(directory, name));
  return [
    `nats-server -c ${file(fileNames.server)}`,
    ...nodes.map((id) => `kvd --config ${file(fileNames.nodes)} --node ${id}`),
    `kvctl -c ${file('admin.config.json')} cluster status`,
  ];
}

/** Summarizes a user's permissions. An application has one subject per operation and bucket, too many to list. */
function rightsOf({ name, publish }: Secured['users'][number], { state }: Secured): string {
  const application = state.applications.find((each) => applicationUser(each.name) === name);
  if (application === undefined) return publish.join(' ');
  return `the operations on ${application.grants.map(grantText).join(' ')} (${fileNames.server} lists the subjects)`;
}

async function report(context: Context, secured: Secured, { hint, next, notes }: ReloadInstructions): Promise<void> {
  const { directory, files, users, needsRestart } = secured;
  noteTransactionLimits(context.io, secured.state);
  if (context.args.output === 'json') {
    await write(context.io.out, json({ directory, files, users, next, needsRestart }));
    return;
  }
  const lines = [
    `wrote ${counted(files.length, 'file')} in ${directory}:`,
    ...files.map((name) => `  ${name}`),
    'logins, and the subjects that each may publish to:',
    ...users.map((user) => `  ${user.name}: ${rightsOf(user, secured)}`),
    hint,
    ...next.map((command) => `  ${command}`),
    ...notes,
  ];
  await write(context.io.out, `${lines.join('\n')}\n`);
}

/** `--refresh` cannot be combined with other changes. It need not be, because they rewrite all permissions anyway. */
async function refresh(context: Context, args: Arguments, directory: string): Promise<void> {
  const other = ['app', 'host', 'port', 'nodes', 'jetstreamDefault', 'force', ...changes].find(
    (name) => args[name] !== undefined,
  );
  if (other !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `--refresh only updates permissions, and cannot be combined with --${inKebabCase(other)}`,
    );
  }
  if (args.jetstreamDomain !== undefined) context.warn('--jetstream-domain has no effect with --refresh');
  await reportRefreshed(context, refreshSecureDirectory(directory));
}

async function secure(context: Context, args: Arguments, directory: string): Promise<void> {
  const ofNewCluster = bucketOptionIn(args);
  if (ofNewCluster !== undefined && ['refresh', ...changes].some((name) => args[name] !== undefined)) {
    throw new RingraftError(
      'BAD_REQUEST',
      `${ofNewCluster} is only for a new directory. Use \`kvctl bucket create\` instead`,
    );
  }
  if (flag(args, 'refresh')) return refresh(context, args, directory);
  const change = changeOf(args);
  if (change === undefined) {
    const secured = await create(context, args, directory);
    const nodes = loadConfig(join(directory, fileNames.nodes)).nodes.map(({ id }) => id);
    const hint = `next, start a local cluster with \`${securedStartLine(context, directory)}\`, or start each program yourself:`;
    const notes = secured.needsRestart
      ? ['first stop any nats-server and nodes that use the old files: a running server still accepts the old keys']
      : [];
    await report(context, secured, { hint, next: nextAfterCreation(secured, nodes), notes });
    return;
  }
  checkChange(args);
  const secured = await changeSecureDirectory(directory, change, context.clock.wallMs());
  const buckets = loadConfig(join(directory, fileNames.nodes)).buckets.map(({ name }) => name);
  for (const { bucket } of change.add.flatMap(({ grants }) => grants)) {
    if (!buckets.includes(bucket))
      context.io.err.write(
        `note: the configuration has no bucket ${bucket}. If the cluster lacks it too, run \`kvctl bucket create ${bucket}\`\n`,
      );
  }
  await report(context, secured, reloadInstructions(context, secured));
}

export const init: Command = {
  command: 'init',
  describe: 'Write an initial cluster configuration; --secure adds keys, certificates and permissions',
  builder: (parser) =>
    parser
      .option('secure', {
        type: 'string',
        requiresArg: true,
        describe: 'Write the files for a secured cluster to this directory',
      })
      .option('app', {
        type: 'string',
        requiresArg: true,
        describe: 'An application and its permissions: NAME:bucket[,bucket.prefix.>...] (repeatable)',
      })
      .option('bucket-kind', {
        type: 'string',
        requiresArg: true,
        describe: `BUCKET=KIND for a bucket of --app: ${bucketKindWords} (repeatable) [default: sharded]`,
      })
      .option('buckets', {
        type: 'boolean',
        describe: 'With --no-buckets, the buckets of --app are only granted, and you create them later',
      })
      .option('host', {
        type: 'string',
        requiresArg: true,
        describe: 'Host name or address of nats-server (repeatable) [default: this machine]',
      })
      .option('port', { type: 'string', requiresArg: true, describe: `Port of nats-server [default: ${defaultPort}]` })
      .option('nodes', { type: 'string', requiresArg: true, describe: 'Node names, or the number of nodes' })
      .option('jetstream-domain', {
        type: 'string',
        requiresArg: true,
        describe: 'JetStream domain under which to serve JetStream key-value clients',
      })
      .option('jetstream-default', {
        type: 'boolean',
        describe: 'Serve JetStream key-value clients without a domain; NATS must have no JetStream',
      })
      .option('force', { type: 'boolean', describe: 'Overwrite existing files; the old keys stop working' })
      .option('add-app', {
        type: 'string',
        requiresArg: true,
        describe: 'Like --app, for an existing directory: add an application or change its buckets (repeatable)',
      })
      .option('remove-app', { type: 'string', requiresArg: true, describe: 'Remove an application (repeatable)' })
      .option('rotate-key', {
        type: 'string',
        requiresArg: true,
        describe: 'Rotate the key of node, admin or an application (repeatable)',
      })
      .option('renew-certificate', { type: 'boolean', describe: 'Issue a new server certificate from the same CA' })
      .option('refresh', {
        type: 'boolean',
        describe: 'Update the permissions after an upgrade or a change of the JetStream settings',
      })
      .example('$0 init', 'write cluster.config.json for three nodes')
      .example(
        '$0 init --secure secure --app shop:orders,carts',
        'a secured cluster with one application and two buckets',
      )
      .example(
        '$0 init --secure secure --add-app "web:carts.web.>"',
        'add an application limited to the key prefix "web."',
      ),
  async run(given, args) {
    const context = given.withoutSearch();
    const directory = optionalText(args, 'secure');
    if (directory === undefined) {
      const idle = ['app', 'bucketKind', 'buckets', 'refresh', ...changes].find((name) => args[name] !== undefined);
      if (idle !== undefined)
        throw new RingraftError(
          'BAD_REQUEST',
          `${bucketOptionIn(args) ?? `--${inKebabCase(idle)}`} requires --secure DIRECTORY`,
        );
      await writePlain(context, args);
    } else {
      await secure(context, args, resolve(directory));
    }
    return exitCodes.ok;
  },
};
