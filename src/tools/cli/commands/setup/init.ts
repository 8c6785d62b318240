/**
 * kvctl init: writes an initial configuration. With `--secure` it also writes the keys, certificates and permissions
 * with which NATS authenticates and authorizes clients.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { maxPayloadConfig, messageOf, pingConfig, RingraftError } from '../../../../base/index.js';
import { pluralize, shellQuote } from '../../../../base/text/index.js';
import { loadConfig, servesJetStream } from '../../../../protocol/config/index.js';
import { defaultDomainSetting, leafAuthorization } from '../../../../protocol/wire/index.js';
import { prepareStateDirectory, readMembership } from '../../../local-cluster/index.js';
import {
  applicationUser,
  bucketsWithoutPulls,
  changeSecureDirectory,
  createAccountDirectory,
  createSecureDirectory,
  fileNames,
  grantText,
  isGranted,
  listenAddressOf,
  parseApplications,
  readSecurityState,
  refreshSecureDirectory,
  type SecureChange,
  type SecuredDirectory,
  type SecurityState,
  type UserName,
} from '../../../security/index.js';
import { type Arguments, inKebabCase, listOption, option, optionalFlag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import {
  type ExistingNats,
  parseExistingNats,
  printAccountAdditions,
  warnOfUncopiedSettings,
} from './existing-nats.js';
import { bucketKindHelp, bucketsWithoutKindNote, initialBuckets } from './initial-buckets.js';
import { defaultPort, initialConfig, leafPortOf, parseHost, portOf, readExistingConfig } from './initial-config.js';
import { plainJetStreamNote, securedJetStreamNote } from './jetstream-access.js';
import { printPermissionRefresh } from './refreshed-permissions.js';
import {
  printTransactionLimits,
  type ReloadInstructions,
  reloadInstructions,
  remainingAccessNotes,
} from './reload-instructions.js';
import { findLocalClusterToSecure, securedStartCommand } from './securing-local.js';

const secureChangeOptions = ['addApp', 'removeApp', 'rotateKey', 'renewCertificate'] as const;

/** Returns the first of these options that is given, also as `--no-NAME`. */
const findGiven = (args: InitArgs, keys: readonly (keyof typeof initArgs)[]) =>
  keys.find((key) => [args[key]].flat().some((value) => value !== undefined));

const leafnodeConfig = (address: string): string => `leafnodes {
  listen: "${address}"
  # If you add logins to this server, set the nodes' login here too. Before nats-server 2.12, this port stays open otherwise.
  # ${leafAuthorization}
}
`;

/** Returns the path if it wrote the file. The cluster does not need the file, so a failure is only a warning. */
function writeServerConfig({ configPath, io }: Context, address: string, leafSettings: string): string | undefined {
  const path = join(dirname(configPath), fileNames.server);
  if (existsSync(path)) {
    io.err.write(`${path} already exists, and was not changed\n`);
    if (leafSettings !== '')
      io.err.write(
        `note: JetStream KV clients can list and watch keys only if it has these settings:\n${leafSettings}`,
      );
    return undefined;
  }
  const text = `# Written by kvctl init, for servers that you start yourself.\nlisten: "${address}"\n${leafSettings}\n${maxPayloadConfig}\n${pingConfig}`;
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
async function writePlainConfig(context: Context, args: InitArgs): Promise<void> {
  const { configPath, io } = context;
  if (existsSync(configPath) && !args.force) {
    throw new RingraftError('CONFLICT', `${configPath} already exists. Use --force to overwrite it`);
  }
  const hosts = args.host.map(parseHost);
  const urlsOf = (port: number): string[] =>
    (hosts.length === 0 ? ['127.0.0.1'] : hosts).map((host) => `nats://${host}:${port}`);
  const starterConfig = initialConfig(context, args, undefined);
  // This file may be for an existing server without a leafnode port, so it names one only where clients depend on it.
  const leafPort = servesJetStream(starterConfig) ? leafPortOf(portOf(args.port)) : undefined;
  const config = {
    ...starterConfig,
    // Without users, every client may run admin commands anyway.
    ...(starterConfig.jetstreamDefault && { jetstreamManagesBuckets: true }),
    jetstreamLeafServers: leafPort && urlsOf(leafPort),
    nats: { servers: urlsOf(portOf(args.port)) },
  };
  writeFileSync(configPath, `${JSON.stringify(config, null, 2)}\n`);
  // A kvd that is started with this file keeps its data there too.
  prepareStateDirectory(context.stateDirectory);
  const next = ['kvctl up'];
  const leafSettings =
    (leafPort ? leafnodeConfig(listenAddressOf({ hosts, port: leafPort })) : '') +
    (starterConfig.jetstreamDefault ? defaultDomainSetting() : '');
  const serverConfig = writeServerConfig(context, listenAddressOf({ hosts, port: portOf(args.port) }), leafSettings);
  io.err.write(plainJetStreamNote(starterConfig));
  await context.print(
    { config: configPath, serverConfig, next },
    `wrote ${configPath}; ${next[0]} starts the cluster on this machine\n`,
  );
}

/** `--rotate-key` takes the name of an application, or one of the two built-in users, `node` and `admin`. */
const userOf = (name: string): UserName => (name === 'node' || name === 'admin' ? name : applicationUser(name));

function parseSecureChange(args: InitArgs): SecureChange | undefined {
  const hosts = args.host.map(parseHost);
  if (findGiven(args, secureChangeOptions) === undefined) return undefined;
  return {
    add: parseApplications(args.addApp),
    remove: args.removeApp,
    rotate: args.rotateKey.map(userOf),
    renewCertificate: args.renewCertificate === true,
    hosts: hosts.length === 0 ? undefined : hosts,
  };
}

/** The options about the buckets of a new cluster. */
const findBucketOption = (args: InitArgs): string | undefined =>
  args.bucketKind.length > 0 ? '--bucket-kind' : args.buckets === undefined ? undefined : '--no-buckets';

function refuseCreationOptions(args: InitArgs): void {
  const creationOption = findGiven(args, ['app', 'port', 'nodes', 'jetstreamDomain', 'jetstreamDefault', 'force']);
  if (creationOption === undefined) return;
  const messagesByOption: Readonly<Record<string, string>> = {
    app: '--app is only for a new directory. Use --add-app to change an existing one',
    jetstreamDomain: `--jetstream-domain is only for a new directory. Set jetstreamDomain in the directory's ${fileNames.nodes}, then run kvctl init --secure DIR --refresh on its own`,
    jetstreamDefault: `--jetstream-default is only for a new directory. Set jetstreamDefault in the directory's ${fileNames.nodes}, then run kvctl init --secure DIR --refresh on its own`,
  };
  const message =
    messagesByOption[creationOption] ??
    `--${creationOption} cannot be combined with --add-app, --remove-app, --rotate-key or --renew-certificate`;
  throw new RingraftError('BAD_REQUEST', message);
}

type CreatedDirectory = {
  readonly secured: SecuredDirectory;
  readonly isLocalCluster: boolean;
  /** Whole lines for standard error, which follow the result. */
  readonly remarks: string;
};

async function createSecuredCluster(
  context: Context,
  args: InitArgs,
  directory: string,
  existingNats?: ExistingNats,
): Promise<CreatedDirectory> {
  const applications = parseApplications(args.app);
  const hasConfigFile = context.args.config !== undefined || existsSync(context.configPath);
  const localCandidate = existingNats === undefined ? findLocalClusterToSecure(context, args) : undefined;
  const sourcePath = hasConfigFile ? context.configPath : localCandidate?.source;
  const existingConfig = sourcePath === undefined ? undefined : readExistingConfig(sourcePath);
  const localCluster = localCandidate?.config.cluster === existingConfig?.cluster ? localCandidate : undefined;
  const { jetstreamManagesBuckets = localCluster?.config.jetstreamManagesBuckets, ...starterConfig } = initialConfig(
    context,
    args,
    existingConfig,
  );
  const { buckets, withoutKind } = initialBuckets(args, starterConfig.buckets, applications);
  // `kvctl up` serves JetStream KV clients without being asked to, so the user's file does not have the setting.
  const keepsJetStream =
    localCluster?.config.jetstreamDefault === true &&
    starterConfig.jetstreamDefault === undefined &&
    !servesJetStream(starterConfig);
  const jetstreamDefault =
    args.jetstreamDefault === false && localCluster !== undefined
      ? undefined
      : keepsJetStream || starterConfig.jetstreamDefault;
  const config = { ...starterConfig, jetstreamDefault, buckets };
  const clusterWithPorts = args.port === undefined ? localCluster : undefined;
  if (localCluster !== undefined) context.io.err.write(`securing the local cluster in ${context.stateDirectory}\n`);
  else if (existingConfig !== undefined) context.io.err.write(`securing the cluster of ${context.configPath}\n`);
  const remarks: string[] = [];
  if (jetstreamManagesBuckets === true) {
    remarks.push(
      'note: jetstreamManagesBuckets is left out, because it would let applications remove their buckets. Create buckets for JetStream KV clients with `kvctl bucket create NAME --kind ordered`\n',
    );
  }
  const roots = { cluster: config.cluster, subjectPrefix: config.subjectPrefix ?? 'kv' };
  const state = {
    ...roots,
    hosts: args.host.map(parseHost),
    port: clusterWithPorts?.port ?? portOf(args.port),
    leafPort: clusterWithPorts?.leafPort ?? leafPortOf(portOf(args.port)),
    applications,
  };
  const createOptions = { nowMs: context.clock.wallMs(), force: args.force === true };
  const secured =
    existingNats === undefined
      ? await createSecureDirectory(directory, state, config, createOptions)
      : createAccountDirectory(
          directory,
          { ...roots, account: existingNats.account, applications },
          config,
          existingNats,
        );
  loadConfig(join(directory, fileNames.nodes));
  if (existingNats !== undefined && sourcePath !== undefined) warnOfUncopiedSettings(context, sourcePath, existingNats);
  const addedBuckets =
    localCluster === undefined
      ? []
      : [...new Set([...withoutKind, ...buckets.slice(starterConfig.buckets.length).map(({ name }) => name)])];
  if (addedBuckets.length > 0) {
    remarks.push(
      `note: if the cluster lacks these buckets, add them with \`kvctl bucket create\`: ${addedBuckets.join(', ')}\n`,
    );
  } else if (withoutKind.length > 0) remarks.push(`note: ${bucketsWithoutKindNote(args, withoutKind)}\n`);
  if (withoutKind.length > 0 && servesJetStream(config))
    remarks.push('note: only a bucket of the kind ordered behaves as JetStream KV clients expect\n');
  remarks.push(securedJetStreamNote(config, directory));
  return { secured, isLocalCluster: localCluster !== undefined, remarks: remarks.join('') };
}

/** The file names only the founding nodes. A local cluster may have gained and lost members since. */
function commandsForNodes(context: Context, { secured, isLocalCluster }: CreatedDirectory): readonly string[] {
  const { directory, state } = secured;
  // For an existing NATS, the commands are those of docs/existing-nats.md.
  const isExistingNats = state.account !== undefined;
  const { cluster, nodes } = loadConfig(join(directory, fileNames.nodes));
  const { added = [], removed = [] } = isLocalCluster ? readMembership(context.stateDirectory) : {};
  const founders = nodes.filter(({ id }) => !removed.includes(id) && !added.some((node) => node.id === id));
  const nodeOptions = [
    ...founders.map(({ id }) => `--node ${id}${isExistingNats ? ` --data /var/lib/ringraft/${id}` : ''}`),
    ...added.map(
      ({ id, zone, weight }) =>
        `--node ${id} --join --cluster ${cluster} --zone ${shellQuote(zone)} --weight ${weight}`,
    ),
  ];
  const quotedPath = (name: string): string => shellQuote(join(directory, name));
  return [
    ...nodeOptions.map((options) => `kvd --config ${quotedPath(fileNames.nodes)} ${options}`),
    `kvctl -c ${quotedPath('admin.config.json')} ${isExistingNats ? 'status --verbose' : 'cluster status'}`,
  ];
}

async function printSecuredDirectory(
  context: Context,
  secured: SecuredDirectory,
  { hint, next, notes }: ReloadInstructions,
): Promise<void> {
  const { directory, files, users, restartReason } = secured;
  printTransactionLimits(context.io, secured.state);
  const needsRestart = restartReason !== undefined;
  const summary = `wrote ${pluralize(files.length, 'file')} in ${directory}, with the logins ${users.map(({ name }) => name).join(', ')}`;
  const lines = [summary, hint, ...next.map((command) => `  ${command}`), ...notes];
  await context.print({ directory, files, users, next, notes, needsRestart }, `${lines.join('\n')}\n`);
}

/** `--refresh` cannot be combined with other changes. It need not be, because they rewrite all permissions anyway. */
async function refreshPermissions(context: Context, args: InitArgs, directory: string): Promise<void> {
  const conflictingOption = findGiven(args, [
    'app',
    'host',
    'port',
    'nodes',
    'jetstreamDefault',
    'force',
    ...secureChangeOptions,
  ]);
  if (conflictingOption !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `--refresh only updates permissions, and cannot be combined with --${inKebabCase(conflictingOption)}`,
    );
  }
  if (args.jetstreamDomain !== undefined) context.warn('--jetstream-domain has no effect with --refresh');
  await printPermissionRefresh(context, refreshSecureDirectory(directory));
}

async function initForExistingNats(
  context: Context,
  args: InitArgs,
  directory: string,
  account: string,
): Promise<void> {
  const conflictingOption = findGiven(args, ['host', 'port', 'force', 'refresh', ...secureChangeOptions]);
  if (conflictingOption !== undefined) {
    const advice =
      conflictingOption === 'host' || conflictingOption === 'port'
        ? 'Name the servers with --server'
        : 'It is only for a new directory, which remembers the account';
    throw new RingraftError(
      'BAD_REQUEST',
      `--account cannot be combined with --${inKebabCase(conflictingOption)}. ${advice}`,
    );
  }
  const existingNats = parseExistingNats(context, account, args);
  const created = await createSecuredCluster(context, args, directory, existingNats);
  const config = loadConfig(join(directory, fileNames.nodes));
  await printAccountAdditions(context, created.secured, existingNats, config, commandsForNodes(context, created));
  context.io.err.write(created.remarks);
}

function lostPullNotes({ state, users }: SecuredDirectory, { add }: SecureChange): readonly string[] {
  const hasJetStream = users.some(({ publish }) => publish.some((subject) => subject.startsWith('$JS.')));
  return state.applications
    .filter(({ name }) => hasJetStream && add.some((added) => added.name === name))
    .flatMap((application) =>
      bucketsWithoutPulls(application).map(
        (bucket) =>
          `${application.name} has lost some keys of ${bucket}, and so cannot use JetStream pull consumers there. If it needs them, add it under a new name`,
      ),
    );
}

function warnOfLostGrants(context: Context, { applications }: SecurityState, { add }: SecureChange): void {
  for (const { name, grants } of add) {
    const previousGrants = applications.find((application) => application.name === name)?.grants ?? [];
    const lost = previousGrants.filter((grant) => !isGranted(grant, grants));
    if (lost.length === 0) continue;
    const [noun, pronoun] = lost.length === 1 ? ['grant', 'it'] : ['grants', 'them'];
    const allGrants = [...lost, ...grants.filter((grant) => !isGranted(grant, lost))];
    const value = shellQuote(`${name}:${allGrants.map(grantText).join(',')}`);
    context.warn(
      `warning: ${name} loses its ${noun} ${lost.map(grantText).join(', ')}, because --add-app replaces all grants of an application. To keep ${pronoun}, run the command again with --add-app ${value}`,
    );
  }
}

async function initSecureDirectory(context: Context, args: InitArgs, directory: string): Promise<void> {
  if (args.account !== undefined) return initForExistingNats(context, args, directory, args.account);
  const bucketOption = findBucketOption(args);
  if (bucketOption !== undefined && findGiven(args, ['refresh', ...secureChangeOptions]) !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `${bucketOption} is only for a new directory. Use \`kvctl bucket create\` instead`,
    );
  }
  if (args.refresh) return refreshPermissions(context, args, directory);
  const change = parseSecureChange(args);
  if (change === undefined) {
    const created = await createSecuredCluster(context, args, directory);
    const { secured, remarks } = created;
    const hint = `next, start a local cluster with \`${securedStartCommand(context, directory)}\`, or start each program yourself:`;
    const notes =
      secured.restartReason === 'authority'
        ? ['first stop any nats-server and nodes that use the old files: a running server still accepts the old keys']
        : [];
    const next = [
      `nats-server -c ${shellQuote(join(secured.directory, fileNames.server))}`,
      ...commandsForNodes(context, created),
    ];
    await printSecuredDirectory(context, secured, { hint, next, notes });
    context.io.err.write(remarks);
    return;
  }
  refuseCreationOptions(args);
  const previousState = readSecurityState(directory);
  const secured = await changeSecureDirectory(directory, change, context.clock.wallMs());
  const buckets = loadConfig(join(directory, fileNames.nodes)).buckets.map(({ name }) => name);
  for (const { bucket } of change.add.flatMap(({ grants }) => grants)) {
    if (!buckets.includes(bucket))
      context.io.err.write(
        `note: the configuration has no bucket ${bucket}. If the cluster lacks it too, run \`kvctl bucket create ${bucket}\`\n`,
      );
  }
  for (const { name } of change.add) {
    if (change.remove.includes(name) && !change.rotate.includes(applicationUser(name)))
      context.warn(`${name} keeps its key, because it is added again. To withdraw the key, use --rotate-key ${name}`);
  }
  const instructions = reloadInstructions(context, secured);
  const notes = [...instructions.notes, ...remainingAccessNotes(secured, change), ...lostPullNotes(secured, change)];
  await printSecuredDirectory(context, secured, { ...instructions, notes });
  warnOfLostGrants(context, previousState, change);
}

const initArgs = {
  secure: option('Write the files for a secured cluster to this directory'),
  app: listOption('An application and its permissions: NAME:bucket[,bucket.prefix.>...] (repeatable)', {
    repeats: true,
  }),
  bucketKind: listOption(`BUCKET=KIND for a bucket of --app: ${bucketKindHelp} (repeatable) [default: sharded]`, {
    repeats: true,
  }),
  buckets: optionalFlag('With --no-buckets, the buckets of --app are only granted, and you create them later'),
  host: listOption(
    'Host name or address of nats-server (repeatable) [default: 127.0.0.1, which other machines cannot reach]',
    { repeats: true },
  ),
  port: option(`Port of nats-server [default: ${defaultPort}]`),
  account: option('Add the logins to this account of an existing NATS, whose URLs --server lists', {
    ignoresEnvironment: true,
  }),
  ca: option("With --account: file with the certificate of the servers' CA", { ignoresEnvironment: true }),
  leafPort: option('With --account: leafnode port of the servers [default: 7422 for port 4222]', {
    ignoresEnvironment: true,
  }),
  // Names add up, but of several counts the last one wins.
  nodes: listOption('Node names, or the number of nodes', { repeats: (text) => !/^\d+$/.test(text) }),
  jetstreamDomain: option('JetStream domain under which to serve JetStream key-value clients'),
  jetstreamDefault: optionalFlag('Serve JetStream key-value clients without a domain; NATS must have no JetStream'),
  force: optionalFlag('Overwrite existing files; the old keys stop working'),
  addApp: listOption('Like --app, for an existing directory: add an application or change its buckets (repeatable)', {
    repeats: true,
  }),
  removeApp: listOption('Remove an application (repeatable)', { repeats: true }),
  rotateKey: listOption('Rotate the key of node, admin or an application (repeatable)', { repeats: true }),
  renewCertificate: optionalFlag('Issue a new server certificate from the same CA'),
  refresh: optionalFlag('Update the permissions after an upgrade or a change of the JetStream settings'),
};

type InitArgs = Arguments<typeof initArgs>;

export const init = defineCommand({
  name: 'init',
  describe: 'Write an initial cluster configuration; --secure adds keys, certificates and permissions',
  args: initArgs,
  examples: [
    ['kvctl init', 'write cluster.config.json for three nodes'],
    ['kvctl init --secure secure --app shop:orders,carts', 'a secured cluster with one application and two buckets'],
    ['kvctl init --secure secure --add-app "web:carts.web.>"', 'add an application limited to the key prefix "web."'],
    ['kvctl init --secure secure --account SHOP -s tls://nats-1,tls://nats-2', 'logins for an existing NATS'],
  ],
  async run(baseContext, args) {
    const context = baseContext.withoutParentSearch();
    const directory = args.secure;
    const accountOnlyOption = args.account === undefined ? findGiven(args, ['ca', 'leafPort']) : undefined;
    if (accountOnlyOption !== undefined)
      throw new RingraftError('BAD_REQUEST', `--${inKebabCase(accountOnlyOption)} requires --account NAME`);
    if (directory === undefined) {
      const secureOnlyOption = findGiven(args, [
        'account',
        'app',
        'bucketKind',
        'buckets',
        'refresh',
        ...secureChangeOptions,
      ]);
      if (secureOnlyOption !== undefined)
        throw new RingraftError(
          'BAD_REQUEST',
          `${findBucketOption(args) ?? `--${inKebabCase(secureOnlyOption)}`} requires --secure DIRECTORY`,
        );
      await writePlainConfig(context, args);
    } else {
      await initSecureDirectory(context, args, resolve(directory));
    }
  },
});
