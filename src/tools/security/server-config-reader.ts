/**
 * Parses a nats-server configuration and records the position of each value, so that one can be edited while comments
 * and layout are preserved. It accepts everything that nats-server does (see its conf/lex.go), and somewhat more. Pure.
 */
import { RingraftError } from '../../base/index.js';

/** `from` is the offset of a value's first character, and `to` the offset after its last. */
type SourceRange = { readonly from: number; readonly to: number };
/** `isVariable` marks a reference, `$NAME`, whose value is defined elsewhere. */
type ConfigText = SourceRange & { readonly type: 'text'; readonly text: string; readonly isVariable: boolean };
type ConfigList = SourceRange & { readonly type: 'list'; readonly items: readonly ConfigValue[] };
export type ConfigMap = SourceRange & {
  readonly type: 'map';
  readonly entries: readonly (readonly [string, ConfigValue])[];
};
export type ConfigValue = ConfigText | ConfigList | ConfigMap;

/** Looks up an entry as nats-server does: names are case-insensitive, and the last duplicate wins. */
export const entryOf = ({ entries }: ConfigMap, ...names: readonly string[]): ConfigValue | undefined =>
  entries.findLast(([name]) => names.includes(name.toLowerCase()))?.[1];

const escapes: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r' };

const unescaped = (text: string): string =>
  text.replaceAll(/\\(?:x([0-9a-fA-F]{2})|(.))/g, (_, hex: string | undefined, single: string) =>
    hex === undefined ? (escapes[single] ?? single) : String.fromCharCode(Number.parseInt(hex, 16)),
  );

class ServerConfigParser {
  private offset = 0;

  constructor(
    private readonly source: string,
    private readonly path: string,
  ) {}

  /** The whole file is a map without braces. */
  parseFile(): ConfigMap {
    return { type: 'map', from: 0, to: this.source.length, entries: this.parseEntries(undefined) };
  }

  private unclosedError(from: number): RingraftError {
    const line = this.source.slice(0, from).split('\n').length;
    const problem = 'not a valid nats-server configuration';
    return new RingraftError(
      'CONFIG',
      `${this.path} is ${problem}: the block, list or string that begins in line ${line} is not closed`,
    );
  }

  /** Matches a sticky expression at the current position, and advances past the match. */
  private consume(expression: RegExp): RegExpExecArray | undefined {
    expression.lastIndex = this.offset;
    const match = expression.exec(this.source);
    if (match !== null) this.offset = expression.lastIndex;
    return match ?? undefined;
  }

  private skipSeparators(): void {
    this.consume(/(?:[\s,;]+|#.*|\/\/.*)*/y);
  }

  private parseEntries(from: number | undefined): ConfigMap['entries'] {
    const parsedEntries: (readonly [string, ConfigValue])[] = [];
    for (;;) {
      this.skipSeparators();
      if (this.offset >= this.source.length) {
        if (from !== undefined) throw this.unclosedError(from);
        return parsedEntries;
      }
      // The whole file may be enclosed in braces.
      const brace = this.consume(/[{}]/y)?.[0];
      if (brace === '}' && from !== undefined) return parsedEntries;
      if (brace !== undefined) continue;
      const [, double, single, bare] = this.consume(/"([^"]*)"|'([^']*)'|([^\s:=]+)/y) ?? [];
      const name = double ?? single ?? bare;
      if (name === undefined) throw this.unclosedError(this.offset);
      this.consume(/\s*[:=]?\s*/y);
      parsedEntries.push([name, this.value()]);
    }
  }

  private parseItems(from: number): readonly ConfigValue[] {
    const parsedItems: ConfigValue[] = [];
    for (;;) {
      this.skipSeparators();
      if (this.offset >= this.source.length) throw this.unclosedError(from);
      if (this.consume(/\]/y) !== undefined) return parsedItems;
      parsedItems.push(this.value());
    }
  }

  private value(): ConfigValue {
    const from = this.offset;
    const start = this.consume(/[[{]/y)?.[0];
    if (start === '[') return { type: 'list', items: this.parseItems(from), from, to: this.offset };
    if (start === '{') return { type: 'map', entries: this.parseEntries(from), from, to: this.offset };
    return { type: 'text', ...this.parseText(from), from, to: this.offset };
  }

  private parseText(from: number): Pick<ConfigText, 'text' | 'isVariable'> {
    const quoted = this.consume(/"((?:[^"\\]|\\.)*)"|'([^']*)'|\((.*?)\n\)(?=\n|$)/sy);
    if (quoted !== undefined) {
      const [, double, single, block] = quoted;
      return { text: double === undefined ? ((single ?? block) as string) : unescaped(double), isVariable: false };
    }
    if (/["'(]/.test(this.source.charAt(from))) throw this.unclosedError(from);
    const bare = this.consume(/[^\s,;\]}]+/y)?.[0] ?? '';
    if (bare === '') throw this.unclosedError(from);
    return { text: unescaped(bare), isVariable: bare.startsWith('$') };
  }
}

/** Throws CONFIG with the line number if the file is truncated. */
export const parseServerConfig = (source: string, path: string): ConfigMap =>
  new ServerConfigParser(source, path).parseFile();

/** Returns all maps nested in a value, including the value itself. */
export function mapsIn(value: ConfigValue): readonly ConfigMap[] {
  if (value.type === 'text') return [];
  if (value.type === 'list') return value.items.flatMap(mapsIn);
  return [value, ...value.entries.flatMap(([, child]) => mapsIn(child))];
}
