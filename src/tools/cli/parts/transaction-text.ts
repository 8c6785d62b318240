/**
 * Parses a transaction in the text format of `etcdctl txn`: the comparisons, the operations on success and the
 * operations on failure, separated by empty lines. Throws BAD_REQUEST with the number of the invalid line.
 *
 * Invariant: an extra empty line never moves a write into the else part in silence.
 */
import { isUtf8 } from 'node:buffer';
import { isRingraftError, mapKey, markedEncoding, RingraftError } from '../../../base/index.js';
import { checkTransaction, type TransactionRequest, type TransactionWork } from '../../../client/core/index.js';
import { comparisonIn, isComparison, operationIn, type TextReader } from './transaction-lines.js';

type Line = { readonly number: number; readonly text: string };

/** A run of consecutive non-empty lines, without comments. */
type Paragraph = { readonly emptyLinesBefore: number; readonly lines: [Line, ...Line[]] };

const lineEnd = /\r\n|\n|\r/;
const maxShownLength = 200;

const wrongLine = ({ number, text }: Line, why: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `line ${number}: ${why}: ${text.slice(0, maxShownLength)}`, {
    fields: { line: number },
  });

function onLine<T>(line: Line, read: (text: string) => T): T {
  try {
    return read(line.text);
  } catch (error) {
    throw isRingraftError(error) ? wrongLine(line, error.message) : error;
  }
}

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark. Invalid bytes outside comments are rejected, because
 * they would be stored as U+FFFD.
 */
export function decodedText(bytes: Buffer): string {
  try {
    return new TextDecoder(markedEncoding(bytes), { fatal: true }).decode(bytes);
  } catch {
    const lines = bytes.toString('latin1').split(lineEnd);
    const line = 1 + lines.findIndex((text) => !/^\s*#/.test(text) && !isUtf8(Buffer.from(text, 'latin1')));
    if (line === 0 && !markedEncoding(bytes)?.startsWith('utf-16')) return bytes.toString();
    throw new RingraftError(
      'BAD_REQUEST',
      `line ${line} is not valid UTF-8. Write binary values in base64, and use --value-encoding base64`,
      {
        fields: { line },
      },
    );
  }
}

function paragraphsOf(lines: readonly Line[]): Paragraph[] {
  const paragraphs: Paragraph[] = [];
  let emptyLines = 0;
  for (const line of lines.filter(({ text }) => !text.startsWith('#'))) {
    const last = paragraphs.at(-1);
    if (line.text === '') emptyLines++;
    else {
      if (last !== undefined && emptyLines === 0) last.lines.push(line);
      else paragraphs.push({ emptyLinesBefore: emptyLines, lines: [line] });
      emptyLines = 0;
    }
  }
  return paragraphs;
}

/**
 * Matches a comment that labels the else part. Files for etcdctl often have one, worded like the prompt of its
 * interactive mode.
 */
const elseComment = /^#\s*(else|otherwise|(on )?failure)\b/i;

/** Whether an empty line ends the paragraph, as etcdctl requires of each part. The last of `all` follows the last line ending. */
const isClosed = ({ lines }: Paragraph, all: readonly Line[]): boolean =>
  all.slice(lines.at(-1)?.number, -1).some(({ text }) => text === '');

const isReadOnly = ({ lines }: Paragraph): boolean => lines.every(({ text }) => /^get\s/.test(text));

/** Splits the operations into the then part and the else part when only empty lines separate them. */
function branchesOf(
  [first, second, third]: readonly Paragraph[],
  all: readonly Line[],
  read: TextReader,
): readonly Line[][] {
  if (first === undefined) return [];
  const [line] = first.lines;
  if (first.emptyLinesBefore > 1) {
    const isNamed = elseComment.test(all[line.number - 2]?.text ?? '');
    // Two empty lines are etcdctl's form of an empty then part. The second empty line may be a mistake, so without a
    // label this form is accepted only if no write can be lost, or if the text also ends as etcdctl requires.
    const mayBeElse = second === undefined && (isNamed || first.emptyLinesBefore === 2);
    if (mayBeElse && (isNamed || isReadOnly(first))) return [[], first.lines];
    if (mayBeElse && isClosed(first, all)) {
      read.warn(`line ${line.number} follows two empty lines, so it begins the else part`);
      return [[], first.lines];
    }
    throw wrongLine(
      line,
      'too many empty lines before this operation. To run it if all comparisons are true, leave one empty line; to run it otherwise, put a line `else` before it',
    );
  }
  const surplus = second !== undefined && second.emptyLinesBefore > 1 ? second : third;
  if (surplus === undefined) return [first.lines, second?.lines ?? []];
  throw wrongLine(
    surplus.lines[0],
    'too many empty lines. A transaction has at most three parts (if, then, else), with one empty line between them',
  );
}

const linesOf = (paragraphs: readonly Paragraph[]): Line[] => paragraphs.flatMap(({ lines }) => lines);

/** Splits the lines into the comparisons, the then part and the else part. */
function partsOf(lines: readonly Line[], read: TextReader): readonly (readonly Line[])[] {
  const elseLine = lines.find(({ text }) => text === 'else');
  const paragraphs = paragraphsOf(elseLine === undefined ? lines : lines.slice(0, elseLine.number - 1));
  const [head, ...others] = paragraphs;
  if (head === undefined || !isComparison(head.lines[0].text)) {
    const unreached = others[0]?.lines[0] ?? elseLine;
    if (unreached === undefined) return [[], linesOf(paragraphs)];
    // If the first line looks like a misspelt comparison, report that mistake.
    if (head !== undefined && /^\w+\s*\(/.test(head.lines[0].text)) return [head.lines];
    // A program that writes all three parts may have no comparison for the first.
    const [last, surplus] = others;
    const hasThreeParts =
      head?.emptyLinesBefore === 1 && last?.emptyLinesBefore === 1 && (surplus ?? elseLine) === undefined;
    if (hasThreeParts && (isReadOnly(last) || isClosed(last, lines))) {
      read.warn(`line ${unreached.number} begins the else part, which never runs, because there is no comparison`);
      return [[], head.lines, last.lines];
    }
    operationsIn(head?.lines ?? [], read);
    throw wrongLine(
      unreached,
      'this begins the else part, which would never run. Add a comparison, or remove the empty line or `else` that separates it',
    );
  }
  if (elseLine === undefined) return [head.lines, ...branchesOf(others, lines, read)];
  return [head.lines, linesOf(others), linesOf(paragraphsOf(lines.slice(elseLine.number)))];
}

function operationsIn(lines: readonly Line[], read: TextReader): readonly TransactionWork[] {
  const writtenOn = new Map<string, number>();
  return lines.map((line) => {
    const work = onLine(line, (text) => operationIn(text, read));
    if (work.op === 'get') return work;
    const key = `${work.bucket ?? ''} ${mapKey(work.key as Buffer)}`;
    const before = writtenOn.get(key);
    if (before !== undefined)
      throw wrongLine(line, `a transaction can write a key only once, and line ${before} already writes this key`);
    writtenOn.set(key, line.number);
    return work;
  });
}

export function transactionIn(text: string, read: TextReader): TransactionRequest {
  const lines = text.split(lineEnd).map((line, at) => ({ number: at + 1, text: line.trim() }));
  const [comparisons = [], first = [], second = []] = partsOf(lines, read);
  const request = {
    if: comparisons.map((line) => onLine(line, (text) => comparisonIn(text, read))),
    do: operationsIn(first, read),
    else: operationsIn(second, read),
  };
  checkTransaction(request, undefined);
  return request;
}
