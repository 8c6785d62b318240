/** Finds the command name on a line that is not parsed yet. It imports nothing, because the launcher uses it. */

/** The global options that take no value. */
const flags = ['--help', '-h', '--version'];

/** Returns the index of the command name, which follows any global options and their values. */
export function placeOfCommand(argv: readonly string[]): number {
  let at = 0;
  while (argv[at]?.startsWith('-') === true) {
    const option = argv[at] as string;
    at += option.includes('=') || flags.includes(option) ? 1 : 2;
  }
  return at;
}
