/** Loads the configuration. In rising precedence, the sources are defaults, file, environment and flags. */
import { dirname, resolve } from 'node:path';
import { messageOf, type NodeId, RingraftError, readTextFile, validateNatsAddress } from '../../base/index.js';
import { jsonErrorPosition } from './json-position.js';
import { type ConfigProblem, problemsOf } from './problems.js';
import { convertQuantities } from './quantities.js';
import { baseConfigSchema, type ConfigShape, configJsonSchema, configSchema } from './schema.js';

type DeepReadonly<T> = T extends (infer Item)[]
  ? readonly DeepReadonly<Item>[]
  : T extends object
    ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> }
    : T;

type ConfiguredNode = Omit<DeepReadonly<NonNullable<ConfigShape['nodes']>>[number], 'id'> & { readonly id: NodeId };

/** What applications and kvctl read from a file. Theirs need not list the nodes. */
export type ClientConfig = Omit<DeepReadonly<ConfigShape>, 'nodes'>;

export type ClusterConfig = ClientConfig & { readonly nodes: readonly ConfiguredNode[] };

export type LoadOptions = {
  /** Each is `path.to.setting=value`. The value is parsed as JSON if possible, and is a string otherwise. */
  readonly overrides?: readonly string[];
  /** The environment: `KVD_PATH__TO__SETTING` for a setting, and `NATS_URL` for the servers. */
  readonly env?: Readonly<Record<string, string | undefined>>;
};

/** Environment variables of kvd that are not settings. */
const reservedVariables = new Set(['KVD_', 'KVD_NODE', 'KVD_CONFIG', 'KVD_CLUSTER', 'KVD_HTTP']);
/** The variables that Kubernetes and Docker links inject into containers for a service named `kvd`. */
const serviceVariablePattern = /^KVD_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)$/;

const configError = (source: string, problems: readonly ConfigProblem[]): RingraftError => {
  const lines = problems.map(({ path, message }) => `  ${path}: ${message}`);
  const countText = problems.length === 1 ? 'an error' : `${problems.length} errors`;
  return new RingraftError('CONFIG', `${source} has ${countText}:\n${lines.join('\n')}`, { fields: { problems } });
};

function syntaxProblem(text: string, error: unknown): ConfigProblem {
  const linesBeforeError = text.slice(0, jsonErrorPosition(text)).split('\n');
  const line = linesBeforeError.length;
  const column = (linesBeforeError[linesBeforeError.length - 1]?.length ?? 0) + 1;
  // Strip the excerpt that the message may quote. It can span lines, and the position is more useful.
  const reason = messageOf(error).replace(/ in JSON.*$|, (\.\.\.)?".*$/s, '');
  return { path: `line ${line}, column ${column}`, message: `invalid JSON: ${reason}` };
}

function readJson(path: string): unknown {
  let text: string;
  try {
    text = readTextFile(path);
  } catch (cause) {
    throw new RingraftError('CONFIG', `cannot read the configuration ${path}: ${messageOf(cause)}`, { cause });
  }
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw configError(path, [syntaxProblem(text, cause)]);
  }
}

const parseValue = (text: string): unknown => {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
};

function setAtPath(target: unknown, path: readonly string[], value: unknown): void {
  // Guard against prototype pollution.
  if (path.includes('__proto__')) throw new RingraftError('CONFIG', `${path.join('.')}: unknown setting`);
  let parent = target as Record<string, unknown>;
  for (const segment of path.slice(0, -1)) {
    if (!Object.hasOwn(parent, segment) || typeof parent[segment] !== 'object' || parent[segment] === null)
      parent[segment] = {};
    parent = parent[segment] as Record<string, unknown>;
  }
  parent[path[path.length - 1] as string] = value;
}

/** Converts one segment of a variable name, so that KVD_RAFT__LEASE_MS becomes raft.leaseMs. */
const camelCase = (snakeCaseName: string): string =>
  snakeCaseName.toLowerCase().replace(/_([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());

function applyEnvironment(input: unknown, env: NonNullable<LoadOptions['env']>): void {
  if (env.NATS_URL)
    setAtPath(
      input,
      ['nats', 'servers'],
      env.NATS_URL.split(',').map((url) => url.trim()),
    );
  for (const [name, text] of Object.entries(env)) {
    if (
      !name.startsWith('KVD_') ||
      reservedVariables.has(name) ||
      serviceVariablePattern.test(name) ||
      text === undefined
    )
      continue;
    setAtPath(input, name.slice('KVD_'.length).split('__').map(camelCase), parseValue(text));
  }
}

function applyOverrides(input: unknown, overrides: readonly string[]): void {
  for (const override of overrides) {
    const equalsIndex = override.indexOf('=');
    if (equalsIndex < 1)
      throw new RingraftError('CONFIG', `--set must be PATH=VALUE, such as log.level=debug, not ${override}`);
    setAtPath(input, override.slice(0, equalsIndex).split('.'), parseValue(override.slice(equalsIndex + 1)));
  }
}

function deepFreeze<T>(value: T): T {
  if (typeof value === 'object' && value !== null) {
    Object.values(value).forEach(deepFreeze);
    Object.freeze(value);
  }
  return value;
}

/**
 * Loads and validates a configuration, and makes its file paths absolute. Throws CONFIG with all mistakes at once, each
 * with the path of its setting (`fields.problems`).
 */
export function loadConfig(path: string, options: LoadOptions = {}): ClusterConfig {
  return buildConfig(configSchema, path, dirname(path), readJsonObject(path), options) as ClusterConfig;
}

/** Like `loadConfig`, for a program that only connects to the cluster. */
export function loadClientConfig(path: string): ClientConfig {
  return buildConfig(baseConfigSchema, path, dirname(path), readJsonObject(path), {});
}

/**
 * Builds the configuration of a node that joins a cluster, from the file if there is one and otherwise from defaults.
 * The given cluster name and node override the file's.
 */
export function buildJoiningNodeConfig(
  path: string | undefined,
  { cluster, ...node }: { readonly cluster: string; readonly id: string } & Omit<ConfiguredNode, 'id'>,
  options: LoadOptions = {},
): ClusterConfig {
  const input = path === undefined ? {} : readJsonObject(path);
  return buildConfig(
    configSchema,
    path ?? 'the command line',
    path === undefined ? '.' : dirname(path),
    { ...input, cluster, nodes: [node], replication: 1 },
    options,
  ) as ClusterConfig;
}

function readJsonObject(path: string): object {
  const input = readJson(path);
  if (typeof input === 'object' && input !== null && !Array.isArray(input)) return input;
  throw configError(path, [{ path: '(the file)', message: 'must be a JSON object' }]);
}

/** Resolves the connection's file paths, so that they do not depend on the working directory. */
function withAbsolutePaths(nats: ConfigShape['nats'], directory: string): ConfigShape['nats'] {
  const resolvePaths = <T extends object>(settings: T): T => {
    const entries = Object.entries(settings).map(([name, value]) => {
      const isPath = name.endsWith('File') && typeof value === 'string';
      return [name, isPath ? resolve(directory, value) : value];
    });
    return Object.fromEntries(entries) as T;
  };
  return { ...resolvePaths(nats), ...(nats.tls === undefined ? {} : { tls: resolvePaths(nats.tls) }) };
}

/** This check is not in the schema, whose messages quote the value: an address may contain a password. */
function addressProblems({ jetstreamLeafServers = [] }: ConfigShape): readonly ConfigProblem[] {
  return jetstreamLeafServers
    .map(validateNatsAddress)
    .flatMap((message, index) => (message ? [{ path: `jetstreamLeafServers[${index}]`, message }] : []));
}

function buildConfig(
  schema: typeof baseConfigSchema,
  source: string,
  directory: string,
  input: object,
  { overrides = [], env = {} }: LoadOptions,
): ClientConfig {
  applyEnvironment(input, env);
  applyOverrides(input, overrides);
  convertQuantities(input);
  const parseResult = schema.safeParse(input);
  if (!parseResult.success) throw configError(source, problemsOf(parseResult.error, input, configJsonSchema()));
  const problems = addressProblems(parseResult.data);
  if (problems.length > 0) throw configError(source, problems);
  const dataDirectory = resolve(directory, parseResult.data.dataDirectory);
  const nats = withAbsolutePaths(parseResult.data.nats, directory);
  return deepFreeze({ ...parseResult.data, nats, dataDirectory });
}
