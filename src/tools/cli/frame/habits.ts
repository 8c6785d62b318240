/**
 * Command lines as users of etcdctl, redis-cli and `nats kv` type them. A line is rewritten only if it would be a usage error
 * as it stands and its meaning is certain. Otherwise the usage error gets a hint.
 */
import { isPlaceholder, placeOfCommand } from './operands.js';

/** The commands that only read, and take a prefix as their argument. */
const listing = ['scan', 'ls', 'keys', 'count', 'watch'];

/** In etcdctl `--prefix` is a switch that makes the argument a prefix, which it is anyway in the commands that list. */
function withoutPrefixSwitch(words: readonly string[], at: number): readonly string[] {
  const isBare = words[at + 1]?.startsWith('-') ?? true;
  const rest = words.toSpliced(at, 1);
  return isBare && placeOfCommand(rest) < rest.length ? rest : words;
}

/** Returns the line in kvctl's own terms. `isCommand` tells whether a word is the name or an alias of a command. */
export function inOwnTerms(argv: readonly string[], isCommand: (word: string) => boolean): readonly string[] {
  const place = placeOfCommand(argv);
  const [before, typed = '', after] = [argv.slice(0, place), argv[place], argv.slice(place + 1)];
  const word = typed.toLowerCase();
  if (word === 'version' && after.length === 0) return [...before, '--version'];
  if (word === 'help') return inOwnTerms([...before, ...after.slice(0, 2), '--help'], isCommand);
  if (!isCommand(word)) return argv;
  const options = after.includes('--') ? after.slice(0, after.indexOf('--')) : after;
  const hasPrefix = options.some((option) => /^--prefix($|=(?!true$|false$))/.test(option));
  const name = word === 'get' && hasPrefix ? 'scan' : word;
  const hasSwitch = listing.includes(name) && options.includes('--prefix');
  return [...before, name, ...(hasSwitch ? withoutPrefixSwitch(after, options.indexOf('--prefix')) : after)];
}

/** What takes the place of the options of other tools. */
const otherOptions: Readonly<Record<string, string>> = {
  '--count-only': 'kvctl count PREFIX counts keys',
  '--endpoints': '--server names the NATS servers',
  '--from-key': 'kvctl scan --start KEY lists the keys from there on',
  '--json': '-o json prints JSON',
  '--keys-only': 'kvctl keys PREFIX lists keys without their values',
  '--pattern': 'kvctl keys PREFIX lists keys',
  '--prev-kv': 'kvctl getdel KEY deletes a key and prints its value, and kvctl txn can read before it writes',
  '--print-value-only': 'kvctl get prints only the value anyway',
  '--raw': '-o raw prints plain output',
  '--rev': 'kvctl get --revision N reads an older value, and kvctl watch --since-file FILE resumes',
  '--scan': 'kvctl keys PREFIX lists keys',
  '--write-out': '-o json prints JSON',
  '-w': '-o json prints JSON',
};

const takesNoBucket = 'a bucket is named with -b BUCKET';

/** For a command that got more arguments than it takes. */
const surplusHints: Readonly<Record<string, string>> = {
  get: `get takes one key: ${takesNoBucket}, mget reads several keys, and scan --start A --end B a range`,
  history: `history takes one key: ${takesNoBucket}`,
  watch: `watch takes one prefix: ${takesNoBucket}`,
  exists: 'exists takes one key: mget reads several',
};

/** yargs identifies a usage error only by its text, and takes this one from us. */
export const missingCommandMessage = 'kvctl needs a command; see kvctl --help';

/** Returns what to type instead, for a usage error of yargs about these words, or undefined if nothing is known. */
export function hintFor(message: string, words: readonly string[]): string | undefined {
  const command = words[placeOfCommand(words)] ?? '';
  const unknown = /^Unknown arguments?: (.*)/.exec(message)?.[1]?.split(', ') ?? [];
  const options = words.filter((word) => word.startsWith('-')).map((word) => word.split('=', 1)[0] as string);
  const isRefused = (option: string): boolean =>
    message === missingCommandMessage || unknown.includes(option.replace(/^-+/, ''));
  const foreign = options.find((option) => Object.hasOwn(otherOptions, option) && isRefused(option));
  if (foreign !== undefined) return otherOptions[foreign];
  if (message.endsWith('following: prefix')) return `the prefix follows the option: kvctl ${command} --prefix PREFIX`;
  if (command === 'add' && message.startsWith('Not enough')) return 'kvctl bucket create NAME adds a bucket';
  const isSurplus = unknown.length > 0 && unknown.every((word) => words.includes(word) && !isPlaceholder(word));
  return isSurplus && Object.hasOwn(surplusHints, command) ? surplusHints[command] : undefined;
}
