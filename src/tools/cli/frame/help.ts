/** The layout of help: the commands in groups, and a command's own options before a brief list of the global ones. */
import { commonOptions } from './global-options.js';
import type { Argv } from './yargs.js';

export type HelpGroup = { readonly title: string; readonly names: readonly string[] };

const commandsTitle = '\nCommands:\n';

/** Regroups the list of commands in the help that yargs has laid out. Commands of no group come last. */
export function withGroupedCommands(help: string, groups: readonly HelpGroup[]): string {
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
  'Global Options: (see kvctl --help)',
  '  -b, --bucket   -o, --output   -t, --timeout   --consistency',
  '  -s, --server   -c, --config   --cluster       --state-dir',
  '  -h, --help     --version      --key-encoding  --value-encoding',
].join('\n');

/** Leaves the global options out of the list of a command's options, and names them at the end of its help instead. */
export function withBriefGlobalOptions(parser: Argv): Argv {
  for (const { name } of commonOptions) parser.hide(name);
  return parser.epilogue(briefGlobalOptions);
}
