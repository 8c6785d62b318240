/** Finds the command name on a line that is not parsed yet. It imports nothing, because the launcher uses it. */

/** The global options that take no value. */
const valuelessFlags = ['--help', '-h', '--version'];

/** Returns the index of the command name, which follows any global options and their values. */
export function commandIndexOf(argv: readonly string[]): number {
  let index = 0;
  while (argv[index]?.startsWith('-') === true) {
    const option = argv[index] as string;
    index += option.includes('=') || valuelessFlags.includes(option) ? 1 : 2;
  }
  return index;
}
