/**
 * Parses a nats-server configuration and records the position of each value, so that one can be edited while comments
 * and layout are preserved. It accepts everything that nats-server does (see its conf/lex.go), and somewhat more. Pure.
 */
import { RingraftError } from '../../base/index.js';

/** `from` is the offset of a value's first character, and `to` the offset after its last. */
type Place = { readonly from: number; readonly to: number };
/** `isVariable` marks a reference, `$NAME`, whose value is defined elsewhere. */
export type ConfigText = Place & { readonly type: 'text'; readonly text: string; readonly isVariable: boolean };
export type ConfigList = Place & { readonly type: 'list'; readonly items: readonly ConfigValue[] };
export type ConfigMap = Place & { readonly type: 'map'; readonly entries: readonly (readonly [string, ConfigValue])[] };
export type ConfigValue = ConfigText | ConfigList | ConfigMap;

/** Looks up an entry as nats-server does: names are case-insensitive, and the last duplicate wins. */
export const entryOf = ({ entries }: ConfigMap, ...names: readonly string[]): ConfigValue | undefined =>
  entries.findLast(([name]) => names.includes(name.toLowerCase()))?.[1];

const escapes: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r' };

const unescaped = (text: string): string =>
  text.replaceAll(/\\(?:x([0-9a-fA-F]{2})|(.))/g, (_, hex: string | undefined, single: string) =>
    hex === undefined ? (escapes[single] ?? single) : String.fromCharCode(Number.parseInt(hex, 16)),
  );

class Reader {
  private at = 0;

  constructor(
    private readonly source: string,
    private readonly path: string,
  ) {}

  /** The whole file is a map without braces. */
  whole(): ConfigMap {
    return { type: 'map', from: 0, to: this.source.length, entries: this.entries(undefined) };
  }

  private unfinished(from: number): RingraftError {
    const line = this.source.slice(0, from).split('\n').length;
    const what = 'not a valid nats-server configuration';
    return new RingraftError(
      'CONFIG',
      `${this.path} is ${what}: the block, list or string that begins in line ${line} is not closed`,
    );
  }

  /** Matches a sticky expression at the current position, and advances past the match. */
  private take(expression: RegExp): RegExpExecArray | undefined {
    expression.lastIndex = this.at;
    const found = expression.exec(this.source);
    if (found !== null) this.at = expression.lastIndex;
    return found ?? undefined;
  }

  private skip(): void {
    this.take(/(?:[\s,;]+|#.*|\/\/.*)*/y);
  }

  private entries(from: number | undefined): ConfigMap['entries'] {
    const found: (readonly [string, ConfigValue])[] = [];
    for (;;) {
      this.skip();
      if (this.at >= this.source.length) {
        if (from !== undefined) throw this.unfinished(from);
        return found;
      }
      // The whole file may be enclosed in braces.
      const brace = this.take(/[{}]/y)?.[0];
      if (brace === '}' && from !== undefined) return found;
      if (brace !== undefined) continue;
      const [, double, single, bare] = this.take(/"([^"]*)"|'([^']*)'|([^\s:=]+)/y) ?? [];
      const name = double ?? single ?? bare;
      if (name === undefined) throw this.unfinished(this.at);
      this.take(/\s*[:=]?\s*/y);
      found.push([name, this.value()]);
    }
  }

  private items(from: number): readonly ConfigValue[] {
    const found: ConfigValue[] = [];
    for (;;) {
      this.skip();
      if (this.at >= this.source.length) throw this.unfinished(from);
      if (this.take(/\]/y) !== undefined) return found;
      found.push(this.value());
    }
  }

  private value(): ConfigValue {
    const from = this.at;
    const start = this.take(/[[{]/y)?.[0];
    if (start === '[') return { type: 'list', items: this.items(from), from, to: this.at };
    if (start === '{') return { type: 'map', entries: this.entries(from), from, to: this.at };
    return { type: 'text', ...this.text(from), from, to: this.at };
  }

  private text(from: number): Pick<ConfigText, 'text' | 'isVariable'> {
    const quoted = this.take(/"((?:[^"\\]|\\.)*)"|'([^']*)'|\((.*?)\n\)(?=\n|$)/sy);
    if (quoted !== undefined) {
      const [, double, single, block] = quoted;
      return { text: double === undefined ? ((single ?? block) as string) : unescaped(double), isVariable: false };
    }
    if (/["'(]/.test(this.source.charAt(from))) throw this.unfinished(from);
    const bare = this.take(/[^\s,;\]}]+/y)?.[0] ?? '';
    if (bare === '') throw this.unfinished(from);
    return { text: unescaped(bare), isVariable: bare.startsWith('$') };
  }
}

/** Throws CONFIG with the line number if the file is truncated. */
export const readServerConfig = (source: string, path: string): ConfigMap => new Reader(source, path).whole();

/** Returns all maps nested in a value, including the value itself. */
export function mapsIn(value: ConfigValue): readonly ConfigMap[] {
  if (value.type === 'text') return [];
  if (value.type === 'list') return value.items.flatMap(mapsIn);
  return [value, ...value.entries.flatMap(([, each]) => mapsIn(each))];
}
