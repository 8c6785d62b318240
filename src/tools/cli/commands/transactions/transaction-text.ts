/**
 * Parses a transaction in the text format of `etcdctl txn`: the comparisons, the operations on success and the
 * operations on failure, separated by empty lines. Throws BAD_REQUEST with the number of the invalid line.
 *
 * Invariant: an extra empty line never moves a write into the else part.
 */
import { isUtf8 } from 'node:buffer';
import { bytesToMapKey, encodingFromBom, isRingraftError, RingraftError } from '../../../../base/index.js';
import { checkTransaction, type TransactionRequest, type TransactionWork } from '../../../../protocol/calls/index.js';
import { isComparison, parseComparison, parseOperation, type TokenDecoder } from './transaction-lines.js';

type NumberedLine = { readonly number: number; readonly text: string };

/** A run of consecutive non-empty lines, without comments. */
type Paragraph = { readonly emptyLinesBefore: number; readonly lines: [NumberedLine, ...NumberedLine[]] };

const lineEndPattern = /\r\n|\n|\r/;
const maxQuotedLineLength = 200;

const lineError = ({ number, text }: NumberedLine, reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `line ${number}: ${reason}: ${text.slice(0, maxQuotedLineLength)}`, {
    fields: { line: number },
  });

function parseWithLineNumber<T>(line: NumberedLine, parse: (text: string) => T): T {
  try {
    return parse(line.text);
  } catch (error) {
    throw isRingraftError(error) ? lineError(line, error.message) : error;
  }
}

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark. Invalid bytes outside comments are rejected, because
 * they would be stored as U+FFFD.
 */
export function decodeInput(bytes: Buffer): string {
  try {
    return new TextDecoder(encodingFromBom(bytes), { fatal: true }).decode(bytes);
  } catch {
    const lines = bytes.toString('latin1').split(lineEndPattern);
    const line = 1 + lines.findIndex((text) => !/^\s*#/.test(text) && !isUtf8(Buffer.from(text, 'latin1')));
    if (line === 0 && !encodingFromBom(bytes)?.startsWith('utf-16')) return bytes.toString();
    throw new RingraftError(
      'BAD_REQUEST',
      `line ${line} is not valid UTF-8. Write binary values in base64, and use --value-encoding base64`,
      {
        fields: { line },
      },
    );
  }
}

function paragraphsOf(lines: readonly NumberedLine[]): Paragraph[] {
  const paragraphs: Paragraph[] = [];
  let emptyLines = 0;
  for (const line of lines.filter(({ text }) => !text.startsWith('#'))) {
    const lastParagraph = paragraphs.at(-1);
    if (line.text === '') emptyLines++;
    else {
      if (lastParagraph !== undefined && emptyLines === 0) lastParagraph.lines.push(line);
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
const elseCommentPattern = /^#\s*(else|otherwise|(on )?failure)\b/i;

const isReadOnly = ({ lines }: Paragraph): boolean => lines.every(({ text }) => /^get\s/.test(text));

/** Splits the operations into the then part and the else part when only empty lines separate them. */
function branchesOf(
  [first, second, third]: readonly Paragraph[],
  allLines: readonly NumberedLine[],
): readonly NumberedLine[][] {
  if (first === undefined) return [];
  const [line] = first.lines;
  if (first.emptyLinesBefore > 1) {
    const hasElseLabel = elseCommentPattern.test(allLines[line.number - 2]?.text ?? '');
    // Two empty lines are etcdctl's form of an empty then part. The second empty line may be a mistake, so without a
    // label this form is accepted only if no write can be lost.
    const mayBeElse = second === undefined && (hasElseLabel || first.emptyLinesBefore === 2);
    if (mayBeElse && (hasElseLabel || isReadOnly(first))) return [[], first.lines];
    throw lineError(
      line,
      'too many empty lines before this operation. To run it if all comparisons are true, leave one empty line; to run it otherwise, put a line `else` before it',
    );
  }
  const extraParagraph = second !== undefined && second.emptyLinesBefore > 1 ? second : third;
  if (extraParagraph === undefined) return [first.lines, second?.lines ?? []];
  throw lineError(
    extraParagraph.lines[0],
    'too many empty lines. A transaction has at most three parts (if, then, else), with one empty line between them',
  );
}

const linesOf = (paragraphs: readonly Paragraph[]): NumberedLine[] => paragraphs.flatMap(({ lines }) => lines);

/** Splits the lines into the comparisons, the then part and the else part. */
function splitSections(lines: readonly NumberedLine[], decoder: TokenDecoder): readonly (readonly NumberedLine[])[] {
  const elseLine = lines.find(({ text }) => text === 'else');
  const paragraphs = paragraphsOf(elseLine === undefined ? lines : lines.slice(0, elseLine.number - 1));
  const [firstParagraph, ...otherParagraphs] = paragraphs;
  if (firstParagraph === undefined || !isComparison(firstParagraph.lines[0].text)) {
    const unreachableLine = otherParagraphs[0]?.lines[0] ?? elseLine;
    if (unreachableLine === undefined) return [[], linesOf(paragraphs)];
    // If the first line looks like a misspelt comparison, report that mistake.
    if (firstParagraph !== undefined && /^\w+\s*\(/.test(firstParagraph.lines[0].text)) return [firstParagraph.lines];
    parseOperations(firstParagraph?.lines ?? [], decoder);
    throw lineError(
      unreachableLine,
      'this begins the else part, which would never run. Add a comparison, or remove the empty line or `else` that separates it',
    );
  }
  if (elseLine === undefined) return [firstParagraph.lines, ...branchesOf(otherParagraphs, lines)];
  return [firstParagraph.lines, linesOf(otherParagraphs), linesOf(paragraphsOf(lines.slice(elseLine.number)))];
}

function parseOperations(lines: readonly NumberedLine[], decoder: TokenDecoder): readonly TransactionWork[] {
  const writeLineByKey = new Map<string, number>();
  return lines.map((line) => {
    const operation = parseWithLineNumber(line, (text) => parseOperation(text, decoder));
    if (operation.op === 'get') return operation;
    const key = `${operation.bucket ?? ''} ${bytesToMapKey(operation.key as Buffer)}`;
    const previousLine = writeLineByKey.get(key);
    if (previousLine !== undefined)
      throw lineError(
        line,
        `a transaction can write a key only once, and line ${previousLine} already writes this key`,
      );
    writeLineByKey.set(key, line.number);
    return operation;
  });
}

export function parseTextTransaction(text: string, decoder: TokenDecoder): TransactionRequest {
  const lines = text.split(lineEndPattern).map((line, index) => ({ number: index + 1, text: line.trim() }));
  const [comparisons = [], thenLines = [], elseLines = []] = splitSections(lines, decoder);
  const request = {
    if: comparisons.map((line) => parseWithLineNumber(line, (text) => parseComparison(text, decoder))),
    do: parseOperations(thenLines, decoder),
    else: parseOperations(elseLines, decoder),
  };
  checkTransaction(request, undefined);
  return request;
}
