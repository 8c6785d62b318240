/**
 * Extracts the runnable examples of a page: shell sessions, and programs with their expected output. The rest of the
 * page is ignored.
 */

export type PageCommand = {
  /** The line number in the page, from 1. */
  readonly line: number;
  readonly text: string;
  /** The output that the page shows. */
  readonly expectedOutput: readonly string[];
};

/** The expected output of a `console.log`, taken from its trailing comment. */
type ExpectedLog = { readonly line: number; readonly expectedOutput: string };

export type PageProgram = {
  readonly kind: 'program';
  readonly language: string;
  /** The number of its first line in the page. */
  readonly line: number;
  /** The source, padded so that each line has the same number as in the page. */
  readonly text: string;
  readonly expectedLogs: readonly ExpectedLog[];
};

/** A program that a session runs, under the name that its first line gives it. */
export type NamedFile = { readonly kind: 'file'; readonly line: number; readonly name: string; readonly text: string };

type ShellSession = { readonly kind: 'session'; readonly commands: readonly PageCommand[] };

export type Example = ShellSession | PageProgram | NamedFile;

type CodeBlock = { readonly language: string; readonly line: number; readonly lines: readonly string[] };

const fencePattern = /^```(\w*)\s*$/;

function* blocksOf(page: string): Generator<CodeBlock> {
  let openBlock: { language: string; line: number; lines: string[] } | undefined;
  for (const [at, text] of page.split('\n').entries()) {
    if (openBlock === undefined) {
      if (text.startsWith('<!-- console')) throw new Error(`line ${at + 1}: move this to between-commands.ts`);
      const [, language] = fencePattern.exec(text) ?? [];
      if (language !== undefined) openBlock = { language, line: at + 2, lines: [] };
    } else if (text.trimEnd() === '```') {
      yield openBlock;
      openBlock = undefined;
    } else openBlock.lines.push(text);
  }
  if (openBlock !== undefined) throw new Error(`line ${openBlock.line - 1}: this block has no end`);
}

function sessionOf({ line, lines }: CodeBlock): ShellSession {
  const commands: { line: number; text: string; expectedOutput: string[] }[] = [];
  for (const [at, text] of lines.entries()) {
    const lastCommand = commands.at(-1);
    const mayContinue = lastCommand !== undefined && lastCommand.expectedOutput.length === 0;
    if (text.startsWith('$ ')) commands.push({ line: line + at, text: text.slice(2), expectedOutput: [] });
    else if (lastCommand === undefined)
      throw new Error(`line ${line + at}: a session begins with \`$ \` and a command`);
    else if (mayContinue && text.startsWith('> ')) lastCommand.text += `\n${text.slice(2)}`;
    else if (mayContinue && lastCommand.text.endsWith('\\')) lastCommand.text += `\n${text}`;
    else lastCommand.expectedOutput.push(text);
  }
  return { kind: 'session', commands };
}

const expectedLogPattern = /\bconsole\.log\(.*\);?\s*\/\/ (.+)$/;

/** Joins several blocks into one program. */
function programOf(blocks: readonly CodeBlock[]): PageProgram {
  const lines: string[] = [];
  const expectedLogs: ExpectedLog[] = [];
  for (const block of blocks) {
    while (lines.length < block.line - 1) lines.push('');
    lines.push(...block.lines);
    for (const [at, text] of block.lines.entries()) {
      const expectedOutput = expectedLogPattern.exec(text)?.[1];
      if (expectedOutput !== undefined) expectedLogs.push({ line: block.line + at, expectedOutput });
    }
  }
  const { language = 'ts', line = 0 } = blocks[0] ?? {};
  return { kind: 'program', language, line, text: lines.join('\n'), expectedLogs };
}

const isCode = ({ language }: CodeBlock): boolean => language === 'ts' || language === 'js';
const fileHeaderPattern = /^\/\/ ([\w-]+\.m?[jt]s)(, continued)?$/;
const beginsProgram = ({ lines }: CodeBlock): boolean =>
  lines.find((line) => !/^(\/\/.*|\s*)$/.test(line))?.startsWith('import') ?? false;

/** The examples in execution order. A program runs at the position of its last block. */
export function examplesOf(page: string): readonly Example[] {
  const examples: (Example | readonly CodeBlock[])[] = [];
  let program: CodeBlock[] = [];
  const files = new Map<string, readonly CodeBlock[]>();
  for (const block of blocksOf(page)) {
    const [, name, continuedMarker] = (isCode(block) ? fileHeaderPattern.exec(block.lines[0] ?? '') : null) ?? [];
    if (block.language === 'console') examples.push(sessionOf(block));
    else if (name !== undefined) {
      const earlierBlocks = continuedMarker === undefined ? [] : files.get(name);
      if (earlierBlocks === undefined) throw new Error(`line ${block.line}: no earlier block begins ${name}`);
      files.set(name, [...earlierBlocks, block]);
      examples.push({ kind: 'file', line: block.line, name, text: programOf([...earlierBlocks, block]).text });
    } else if (isCode(block)) {
      if (beginsProgram(block)) program = [];
      else if (program.length === 0) throw new Error(`line ${block.line}: a program begins with \`import\``);
      const existingIndex = examples.indexOf(program);
      if (existingIndex >= 0) examples.splice(existingIndex, 1);
      program.push(block);
      examples.push(program);
    }
  }
  return examples.map((example) => ('kind' in example ? example : programOf(example)));
}
