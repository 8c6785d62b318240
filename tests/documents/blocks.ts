/**
 * Extracts the runnable examples of a page: shell sessions, and programs with their expected output. The rest of the
 * page is ignored.
 */

export type Command = {
  /** The line number in the page, from 1. */
  readonly line: number;
  readonly text: string;
  /** The output that the page shows. */
  readonly prints: readonly string[];
};

/** The expected output of a `console.log`, taken from its trailing comment. */
export type Remark = { readonly line: number; readonly prints: string };

export type Program = {
  readonly kind: 'program';
  /** The number of its first line in the page. */
  readonly line: number;
  /** The source, padded so that each line has the same number as in the page. */
  readonly text: string;
  readonly remarks: readonly Remark[];
};

/** A program that a session runs, under the name that its first line gives it. */
export type NamedFile = { readonly kind: 'file'; readonly line: number; readonly name: string; readonly text: string };

export type Session = { readonly kind: 'session'; readonly commands: readonly Command[] };

export type Example = Session | Program | NamedFile;

type Block = { readonly language: string; readonly line: number; readonly lines: readonly string[] };

/** An HTML comment that begins like this is a session that readers do not see. */
const hidden = /^<!-- (console)\s*$/;
const fence = /^```(\w*)\s*$/;

function* blocksOf(page: string): Generator<Block> {
  let open: { language: string; line: number; lines: string[]; end: string } | undefined;
  for (const [at, text] of page.split('\n').entries()) {
    if (open === undefined) {
      const [, language] = fence.exec(text) ?? hidden.exec(text) ?? [];
      if (language !== undefined)
        open = { language, line: at + 2, lines: [], end: text.startsWith('`') ? '```' : '-->' };
    } else if (text.trimEnd() === open.end) {
      yield open;
      open = undefined;
    } else open.lines.push(text);
  }
  if (open !== undefined) throw new Error(`line ${open.line - 1}: this block has no end`);
}

function sessionOf({ line, lines }: Block): Session {
  const commands: { line: number; text: string; prints: string[] }[] = [];
  for (const [at, text] of lines.entries()) {
    const last = commands.at(-1);
    const goesOn = last !== undefined && last.prints.length === 0;
    if (text.startsWith('$ ')) commands.push({ line: line + at, text: text.slice(2), prints: [] });
    else if (last === undefined) throw new Error(`line ${line + at}: a session begins with \`$ \` and a command`);
    else if (goesOn && text.startsWith('> ')) last.text += `\n${text.slice(2)}`;
    else if (goesOn && last.text.endsWith('\\')) last.text += `\n${text}`;
    else last.prints.push(text);
  }
  return { kind: 'session', commands };
}

const remark = /\bconsole\.log\(.*\);?\s*\/\/ (.+)$/;

/** Joins several blocks into one program. */
function programOf(blocks: readonly Block[]): Program {
  const lines: string[] = [];
  const remarks: Remark[] = [];
  for (const block of blocks) {
    while (lines.length < block.line - 1) lines.push('');
    lines.push(...block.lines);
    for (const [at, text] of block.lines.entries()) {
      const prints = remark.exec(text)?.[1];
      if (prints !== undefined) remarks.push({ line: block.line + at, prints });
    }
  }
  return { kind: 'program', line: blocks[0]?.line ?? 0, text: lines.join('\n'), remarks };
}

const isCode = ({ language }: Block): boolean => language === 'ts' || language === 'js';
const fileHeader = /^\/\/ ([\w-]+\.m?[jt]s)(, continued)?$/;
const beginsProgram = ({ lines }: Block): boolean =>
  lines.find((line) => !/^(\/\/.*|\s*)$/.test(line))?.startsWith('import') ?? false;

/** The examples in execution order. A program runs at the position of its last block. */
export function examplesOf(page: string): readonly Example[] {
  const examples: (Example | readonly Block[])[] = [];
  let program: Block[] = [];
  const files = new Map<string, readonly Block[]>();
  for (const block of blocksOf(page)) {
    const [, name, continued] = (isCode(block) ? fileHeader.exec(block.lines[0] ?? '') : null) ?? [];
    if (block.language === 'console') examples.push(sessionOf(block));
    else if (name !== undefined) {
      const earlier = continued === undefined ? [] : files.get(name);
      if (earlier === undefined) throw new Error(`line ${block.line}: no earlier block begins ${name}`);
      files.set(name, [...earlier, block]);
      examples.push({ kind: 'file', line: block.line, name, text: programOf([...earlier, block]).text });
    } else if (isCode(block)) {
      if (beginsProgram(block)) program = [];
      else if (program.length === 0) throw new Error(`line ${block.line}: a program begins with \`import\``);
      const before = examples.indexOf(program);
      if (before >= 0) examples.splice(before, 1);
      program.push(block);
      examples.push(program);
    }
  }
  return examples.map((example) => ('kind' in example ? example : programOf(example)));
}
