/**
 * Exports trace spans to an OpenTelemetry collector as OTLP JSON over HTTP. It is configured by the standard `OTEL_*`
 * variables.
 *
 * An unreachable collector costs only the spans: at most `maxWaiting` are buffered, and no request waits for them.
 */
import { randomBytes } from 'node:crypto';
import { unescape as unescaped } from 'node:querystring';
import { type Clock, type Logger, messageOf, type Timer } from '../../base/index.js';
import type { Span, Tracer } from '../api/index.js';

const sendEveryMs = 2000;
const maxWaiting = 4096;
const timeoutMs = 5000;
const serverKind = 2;
const errorStatus = 2;

type Environment = Readonly<Record<string, string | undefined>>;

export type SpanExporterParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly env: Environment;
  readonly nodeId: string;
  readonly cluster: string;
  readonly version: string;
};

const attribute = (key: string, stringValue: string) => ({ key, value: { stringValue } });
const nanoseconds = (ms: number): string => `${Math.round(ms * 1000)}000`;

/** The collector's URL, or undefined if tracing is not configured. */
function targetIn(env: Environment): string | undefined {
  const { OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: exact, OTEL_EXPORTER_OTLP_ENDPOINT: base } = env;
  return exact || (base && `${base.replace(/\/$/, '')}/v1/traces`) || undefined;
}

type Collector = { readonly url: string; readonly login: Readonly<Record<string, string>> };

/**
 * Moves credentials from the URL into a header. `fetch` rejects a URL with a password, and the log must not show it.
 */
function collectorAt(address: string): Collector {
  const [, scheme, login, rest] = /^(\w+:\/\/)([^/]*)@(.*)$/.exec(address) ?? [];
  if (login === undefined) return { url: address, login: {} };
  const basic = Buffer.from(unescaped(login.includes(':') ? login : `${login}:`)).toString('base64');
  return { url: `${scheme}${rest}`, login: { authorization: `Basic ${basic}` } };
}

const headersIn = ({ OTEL_EXPORTER_OTLP_HEADERS: text = '' }: Environment): Record<string, string> =>
  Object.fromEntries(
    text
      .split(',')
      .filter((pair) => pair.includes('='))
      .map((pair) => {
        const [name = '', ...value] = pair.split('=');
        return [name.trim(), decodeURIComponent(value.join('=').trim())];
      }),
  );

export class SpanExporter implements Tracer {
  private waiting: Span[] = [];
  private timer: Timer | undefined;
  private hasFailed = false;

  private constructor(
    private readonly parts: SpanExporterParts,
    private readonly collector: Collector,
  ) {}

  static askedFor(parts: SpanExporterParts): SpanExporter | undefined {
    const target = targetIn(parts.env);
    return target === undefined ? undefined : new SpanExporter(parts, collectorAt(target));
  }

  note(span: Span): void {
    if (this.waiting.length >= maxWaiting) return;
    this.waiting.push(span);
    this.timer ??= this.parts.clock.after(sendEveryMs, () => void this.send());
  }

  /** Resolves when the buffered spans have been sent or dropped. */
  async send(): Promise<void> {
    this.timer?.cancel();
    this.timer = undefined;
    const spans = this.waiting;
    if (spans.length === 0) return;
    this.waiting = [];
    const { logger, env } = this.parts;
    try {
      const { ok, status } = await fetch(this.collector.url, {
        method: 'POST',
        headers: { ...this.collector.login, ...headersIn(env), 'content-type': 'application/json' },
        body: JSON.stringify(this.message(spans)),
        signal: AbortSignal.timeout(timeoutMs),
      });
      if (!ok) throw new Error(`it answered ${status}`);
      this.hasFailed = false;
    } catch (error) {
      // Only the first failure is logged, because the collector may be down for a long time.
      if (!this.hasFailed)
        logger.warn(
          { to: this.collector.url, error: messageOf(error) },
          'could not export trace spans: they are dropped',
        );
      this.hasFailed = true;
    }
  }

  private message(spans: readonly Span[]): object {
    const { env, nodeId, cluster, version } = this.parts;
    const resource = [
      attribute('service.name', env.OTEL_SERVICE_NAME ?? 'ringraft'),
      attribute('service.version', version),
      attribute('service.instance.id', `${cluster}/${nodeId}`),
    ];
    const told = spans.map(({ parent, name, bucket, beganAtMs, tookMs, error }) => ({
      traceId: parent.traceId,
      spanId: randomBytes(8).toString('hex'),
      parentSpanId: parent.spanId,
      name: `${name} ${bucket}`.trim(),
      kind: serverKind,
      startTimeUnixNano: nanoseconds(beganAtMs),
      endTimeUnixNano: nanoseconds(beganAtMs + tookMs),
      attributes: [
        attribute('db.system.name', 'ringraft'),
        attribute('db.operation.name', name),
        attribute('db.namespace', bucket),
      ],
      ...(error !== undefined && { status: { code: errorStatus, message: error } }),
    }));
    const scopeSpans = [{ scope: { name: 'ringraft', version }, spans: told }];
    return { resourceSpans: [{ resource: { attributes: resource }, scopeSpans }] };
  }
}
