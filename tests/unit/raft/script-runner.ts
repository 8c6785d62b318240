/**
 * Runs Raft scripts. A block has comment lines, commands, `----`, and the expected output. A blank line ends a block; a
 * block may be only a comment. `UPDATE_SCRIPTS=1` records the actual output instead of comparing it: review the result.
 */
import { ScriptCluster } from './script-cluster.js';

const separator = '----';
/** The output of a command that prints nothing. */
const silence = 'ok';

export type Block = {
  readonly line: number;
  readonly comments: readonly string[];
  readonly commands: readonly string[];
  readonly expected: readonly string[];
};

export function parseScript(text: string): readonly Block[] {
  const blocks: Block[] = [];
  const lines = text.split('\n');
  let at = 0;
  while (at < lines.length) {
    const start = at;
    while (at < lines.length && lines[at]?.trim() !== '') at++;
    const block = lines.slice(start, at);
    at++;
    if (block.length === 0) continue;
    const comments = block.filter((line) => line.startsWith('#'));
    const rest = block.filter((line) => !line.startsWith('#'));
    const split = rest.includes(separator) ? rest.indexOf(separator) : rest.length;
    blocks.push({
      line: start + 1,
      comments,
      commands: rest.slice(0, split),
      expected: rest.slice(split + 1),
    });
  }
  return blocks;
}

/** Returns every block with the actual output of its commands. */
export function runScript(blocks: readonly Block[]): readonly (Block & { readonly actual: readonly string[] })[] {
  const cluster = new ScriptCluster();
  return blocks.map((block) => {
    try {
      const said = block.commands.flatMap((command) => cluster.perform(command));
      return { ...block, actual: block.commands.length === 0 ? [] : said.length === 0 ? [silence] : said };
    } catch (error) {
      throw new Error(`line ${block.line}: ${(error as Error).message}`, { cause: error });
    }
  });
}

export const formatScript = (blocks: readonly (Block & { readonly actual: readonly string[] })[]): string =>
  blocks
    .map(({ comments, commands, actual }) => {
      const said = commands.length === 0 ? [] : [...commands, separator, ...actual];
      return `${[...comments, ...said].join('\n')}\n`;
    })
    .join('\n');
