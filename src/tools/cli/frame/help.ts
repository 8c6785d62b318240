/**
 * The layout of help: a first screen, the list of all commands in groups, and the help of one command. yargs lays out the
 * arguments. It would wrap an example, which then cannot be pasted, so everything below the arguments is added here.
 */
import type { Io } from '../../terminal/index.js';
import { type CliCommand, shortDescription, usageOf } from './command.js';
import { matchCommand } from './command-tree.js';
import type { HelpRequest } from './help-requests.js';
import { layOutHelp } from './yargs.js';

export type HelpGroup = { readonly title: string; readonly names: readonly string[] };

const firstDayNames = ['up', 'status', 'put', 'get', 'del', 'scan', 'watch', 'import', 'bucket', 'ui', 'logs', 'down'];

function twoColumns(rows: readonly (readonly [string, string])[]): string {
  const width = rows.reduce((widest, [left]) => Math.max(widest, left.length), 0);
  return rows.map(([left, right]) => `${left.padEnd(width)}  ${right}`).join('\n');
}

/** Fits a terminal of 80 by 24: describes the commands of a first day, and names the others. */
export function firstScreen(commands: readonly CliCommand[], groups: readonly HelpGroup[]): string {
  const describedRows = firstDayNames
    .flatMap((name) => commands.filter((command) => command.name === name))
    .map((command) => [`  ${usageOf(command)}`, shortDescription(command.describe)] as const);
  const groupRows = groups
    .map(({ title, names }) => [title, names.filter((name) => !firstDayNames.includes(name)).join(' ')] as const)
    .filter(([, names]) => names !== '');
  return [
    `Usage: kvctl <command> [options]\n${twoColumns(describedRows)}`,
    twoColumns(groupRows),
    'More: kvctl <command> --help, or kvctl help all (commands and global options)',
  ].join('\n\n');
}

const commandsTitle = '\nCommands:\n';

/** Regroups the list of commands in the help that yargs has laid out. Commands of no group come last. */
function withGroupedCommands(help: string, groups: readonly HelpGroup[]): string {
  const start = help.indexOf(commandsTitle);
  if (start < 0) return help;
  const end = help.indexOf('\n\n', start + 1);
  // On a narrow terminal, an entry has several lines.
  const entries = help.slice(start + commandsTitle.length, end).split(/\n(?= {2}kvctl )/);
  const nameOf = (entry: string): string => entry.trim().split(/\s+/)[1] ?? '';
  const ungroupedNames = entries.map(nameOf).filter((name) => !groups.some(({ names }) => names.includes(name)));
  const sections = [...groups, { title: 'Other commands', names: ungroupedNames }].map(({ title, names }) =>
    [`\n${title}:`, ...entries.filter((entry) => names.includes(nameOf(entry)))].join('\n'),
  );
  const trailingText = help.slice(end).replace('\nOptions:\n', '\nGlobal Options:\n');
  return `${help.slice(0, start)}${sections.join('\n')}${trailingText}`;
}

const briefGlobalOptions = [
  'Global Options: (see kvctl help all)',
  '  -b, --bucket   -o, --output   -t, --timeout   --consistency',
  '  -s, --server   -c, --config   --cluster       --state-dir',
  '  -h, --help     --version      --key-encoding  --value-encoding',
].join('\n');

/** Breaks a line between words. It continues at its indentation or, in a list of terms, below the term's description. */
function wrapLine(line: string, width: number): string {
  const lead = /^ *(\S.*? {2,})?/.exec(line)?.[0] ?? '';
  const lines: string[] = [];
  for (const word of line.slice(lead.length).split(' ')) {
    const longerLine = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && lead.length + longerLine.length <= width) lines[lines.length - 1] = longerLine;
    else lines.push(word);
  }
  return lead + lines.join(`\n${' '.repeat(lead.length)}`);
}

/** Completes the help that yargs has laid out for a command. */
function withExamples(help: string, { examples = [], epilogue }: CliCommand, width: number): string {
  const wrap = (text: string): string => (width === 0 ? text : text.replace(/.+/g, (line) => wrapLine(line, width)));
  const exampleLines = examples.map(([commandLine, effect]) => `  ${commandLine}\n${wrap(`      ${effect}`)}`);
  return [
    help.trimEnd(),
    ...(examples.length === 0 ? [] : [['Examples:', ...exampleLines].join('\n')]),
    ...(epilogue === undefined ? [] : [wrap(epilogue)]),
    briefGlobalOptions,
  ].join('\n\n');
}

const maxWidth = 100;

const title = 'kvctl - the command-line client for Ringraft\n\nUsage: $0 <command> [options]';

const exitCodesText =
  'Options can also be set as environment variables: KVCTL_<OPTION>.\n' +
  'Exit codes: 0 success, 1 error, 2 usage error, 3 not found, 4 conflict, 5 no leader or quorum, ' +
  '6 timeout (outcome unknown), 7 permission denied, 8 partial export, backup or check.';

export async function helpText(
  { wants, words }: HelpRequest,
  commands: readonly CliCommand[],
  groups: readonly HelpGroup[],
  { out, env }: Io,
): Promise<string> {
  const { path } = matchCommand(words, commands);
  const command = path.at(-1);
  if (command === undefined && wants === 'help') return firstScreen(commands, groups);
  // A terminal of unknown size has 0 columns, and wraps the lines itself.
  const width = Math.min(maxWidth, out.columns ?? maxWidth);
  const help = await layOutHelp({ commands, path, env }, width, title, exitCodesText);
  return command === undefined ? withGroupedCommands(help, groups) : withExamples(help, command, width);
}
