/** Parses the output of a test process into counts per file and a failure report. */
import type { TimeUsage } from './usage.js';

export type FileOutcome = TimeUsage & {
  readonly path: string;
  passed: number;
  failed: number;
  /** The tests of `test.failing` that have failed, as they must. One that passes counts as `failed`. */
  expectedFailures: number;
  /** The title of each skipped test, with its reason if it has one. */
  readonly skips: string[];
};

export type JobOutcome = {
  readonly files: readonly FileOutcome[];
  /** Empty when nothing failed. */
  readonly report: string;
};

/** What a test process prints after each file. `code` is the exit code that a tap file would have had alone. */
export type FileEnd = TimeUsage & { readonly path: string; readonly code?: number };

/** Separates a file's path from a test's title in a suite. */
export const titleSeparator = ' › ';
export const endTitle = '(end of file)';

export function fileEndIn(line: string): FileEnd | undefined {
  const [linePrefix, json] = line.split(`${endTitle} {`);
  return json !== undefined && /^[ ℹ]*$/.test(linePrefix ?? '') ? JSON.parse(`{${json}`) : undefined;
}

const emptyOutcome = (path: string): FileOutcome => ({
  path,
  passed: 0,
  failed: 0,
  expectedFailures: 0,
  skips: [],
  durationMs: 0,
  cpuMs: 0,
});

/** A process that exits abnormally has failed, whatever its tests report. So has a file that ran no test. */
function buildOutcome(name: string, files: FileOutcome[], code: number, details: string): JobOutcome {
  for (const file of files)
    if (code === 0 && file.passed + file.expectedFailures + file.skips.length === 0) file.failed ||= 1;
  if (code === 0 && files.every(({ failed }) => failed === 0)) return { files, report: '' };
  const report = `\n# ${name} failed (exit code ${code})\n${details}\n`;
  if (files.some(({ failed }) => failed > 0)) return { files, report };
  const otherFiles = files.filter(({ path }) => path !== name);
  return {
    files: [...otherFiles, { ...emptyOutcome(name), ...files.find(({ path }) => path === name), failed: 1 }],
    report,
  };
}

const avaTestLine = new RegExp(
  `^ *(✔|✔ \\[expected fail\\]|✘ \\[(?:fail|unexpected pass)\\]:|- \\[skip\\]) (\\S+)${titleSeparator}(.*)`,
);

/** Reads the output of a suite line by line. */
export class AvaOutput {
  private readonly files: Map<string, FileOutcome>;
  private text = '';

  constructor(paths: readonly string[]) {
    this.files = new Map(paths.map((path) => [path, emptyOutcome(path)]));
  }

  /** Returns the file that this line ends, if any. */
  readLine(line: string): FileOutcome | undefined {
    this.text += `${line}\n`;
    const end = fileEndIn(line);
    const [, mark = '', path = end?.path, title = ''] = avaTestLine.exec(line) ?? [];
    const file = this.files.get(path ?? '');
    if (file === undefined || title.startsWith(endTitle)) return undefined;
    if (end !== undefined) return Object.assign(file, end);
    if (mark.startsWith('-')) file.skips.push(title);
    else file[mark === '✔' ? 'passed' : mark.startsWith('✘') ? 'failed' : 'expectedFailures']++;
    return undefined;
  }

  outcome(name: string, code: number): JobOutcome {
    return buildOutcome(name, [...this.files.values()], code, this.text.replace(/^ *✔ .*\n(?: {4}.*\n)*/gm, ''));
  }
}

/** In the output of a worker, the file is a subtest and its tests are indented once. A skip counts at any depth. */
export function tapOutcome(output: string, { code = 1, ...end }: FileEnd): JobOutcome {
  const count = (pattern: RegExp): number => [...output.matchAll(pattern)].length;
  const skips = [...output.matchAll(/^ {4,}ok \d+ (?:- )?(.*) # SKIP ?(.*)/gm)].map(([, title, reason]) =>
    reason ? `${title}: ${reason}` : `${title}`,
  );
  const [passed, failed] = [count(/^ {4}ok (?!.* # SKIP)/gm), count(/^ {4}not ok /gm)];
  const file = { ...emptyOutcome(end.path), ...end, passed, failed, skips };
  const failures = output.split(/^(?= {4}# Subtest: )/m).filter((part) => /^ *not ok /m.test(part));
  const details = (failures.length > 0 ? failures.join('') : output).replace(/^ {5,}ok .*\n/gm, '');
  return buildOutcome(end.path, [file], code, details);
}
