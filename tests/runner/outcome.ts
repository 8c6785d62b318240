/** Parses the output of a test process into counts per file and a failure report. */
export type FileOutcome = {
  readonly path: string;
  passed: number;
  failed: number;
  skipped: number;
  durationMs: number;
};

export type Outcome = {
  readonly files: readonly FileOutcome[];
  /** Empty when nothing failed. */
  readonly report: string;
};

export type Ended = { readonly output: string; readonly code: number; readonly durationMs: number };

/** Separates a file's path from a test's title in a suite. */
export const titleSeparator = ' › ';

const emptyOutcome = (path: string): FileOutcome => ({ path, passed: 0, failed: 0, skipped: 0, durationMs: 0 });

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** ava ends the line of a test that took 100 ms or more with a duration such as `(1m 3.5s)`. */
function durationOf(line: string): number {
  const [, text = ''] = / \(((?:[\d.]+(?:ms|s|m|h) ?)+)\)$/.exec(line) ?? [];
  const parts = [...text.matchAll(/([\d.]+)(ms|s|m|h)/g)];
  return parts.reduce((sum, [, number, unit = '']) => sum + Number(number) * (unitMs[unit] ?? 0), 0);
}

/** A process that exits abnormally has failed, whatever its tests report. So has a file that ran no test. */
function judged(name: string, files: FileOutcome[], code: number, details: string): Outcome {
  for (const file of files) if (code === 0 && file.passed + file.skipped === 0) file.failed ||= 1;
  if (code === 0 && files.every(({ failed }) => failed === 0)) return { files, report: '' };
  const report = `\n# ${name} failed (exit code ${code})\n${details}\n`;
  if (files.some(({ failed }) => failed > 0)) return { files, report };
  const others = files.filter(({ path }) => path !== name);
  return {
    files: [...others, { ...emptyOutcome(name), ...files.find(({ path }) => path === name), failed: 1 }],
    report,
  };
}

export function avaOutcome(name: string, paths: readonly string[], { output, code }: Ended): Outcome {
  const files = paths.map(emptyOutcome);
  const testLine = new RegExp(`^ *(✔|✘ \\[fail\\]:|- \\[skip\\]) (\\S+)${titleSeparator}.*\\n`, 'gm');
  for (const [line, mark = '', path] of output.matchAll(testLine)) {
    const file = files.find((one) => one.path === path);
    if (file === undefined) continue;
    file[mark === '✔' ? 'passed' : mark.startsWith('✘') ? 'failed' : 'skipped']++;
    file.durationMs += durationOf(line.trimEnd());
  }
  return judged(name, files, code, output.replace(/^ *✔ .*\n(?: {4}.*\n)*/gm, ''));
}

export function tapOutcome(path: string, { output, code, durationMs }: Ended): Outcome {
  const count = (pattern: RegExp): number => [...output.matchAll(pattern)].length;
  const skipped = count(/^ok .* # SKIP/gm);
  const file = { path, passed: count(/^ok /gm) - skipped, failed: count(/^not ok /gm), skipped, durationMs };
  const failures = output.split(/^(?=# Subtest: )/m).filter((part) => /^not ok /m.test(part));
  const details = (failures.length > 0 ? failures.join('') : output).replace(/^ +ok .*\n/gm, '');
  return judged(path, [file], code, details);
}
