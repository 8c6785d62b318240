/**
 * Decides from the standard `OTEL_*` variables whether and where a node exports spans, and loads OpenTelemetry only if
 * it does. As the specification requires, an empty variable counts as unset, and an invalid one is ignored with a
 * warning. The SDK itself reads only those of the resource, and the exporter's timeout and compression.
 */
import { readFileSync } from 'node:fs';
import { unescape as percentDecoded } from 'node:querystring';
import { type Clock, type Logger, messageOf, proxyOptions } from '../../base/index.js';
import type { Tracer } from '../../gateway/api/index.js';
import type { SpanExportDeps, SpanExportSettings } from './opentelemetry.js';

type Environment = Readonly<Record<string, string | undefined>>;

/** The first is the default. */
const protocols = ['http/json', 'http/protobuf'] as const;
const samplers = [
  'always_on',
  'always_off',
  'traceidratio',
  'parentbased_always_on',
  'parentbased_always_off',
  'parentbased_traceidratio',
] as const;
const defaultEndpoint = 'http://localhost:4318';
/** A stopping node waits no longer for an unreachable collector, whatever the exporter's timeout is. */
const shutdownFlushTimeoutMs = 3000;
const headerEntryPattern = /^\s*[\w!#$%&'*+.^`|~-]+\s*=/;
const strayPercentPattern = /%(?![\da-f]{2})/i;

export type Tracing = Tracer & {
  /** Sends the buffered spans. Never rejects. */
  stop(): Promise<void>;
};

class OtelVariables {
  constructor(
    private readonly env: Environment,
    private readonly logger: Logger,
  ) {}

  text(name: string): string | undefined {
    return this.env[name]?.trim() || undefined;
  }

  /** The variable for traces takes precedence over the one for all signals. */
  exporterVariable(suffix: string): string {
    const tracesVariable = `OTEL_EXPORTER_OTLP_TRACES_${suffix}`;
    return this.text(tracesVariable) === undefined ? `OTEL_EXPORTER_OTLP_${suffix}` : tracesVariable;
  }

  /** Returns the supported words of a comma-separated list. */
  parseChoices<AllowedValue extends string>(name: string, supported: readonly AllowedValue[]): readonly AllowedValue[] {
    const items = this.text(name)?.split(',') ?? [];
    return items.flatMap((text) => {
      const choice = supported.find((candidate) => candidate === text.trim().toLowerCase());
      if (choice === undefined) this.warnIgnored(name, text, supported.join(' or '));
      return choice ?? [];
    });
  }

  parseCount(name: string, fallback: number): number {
    const text = this.text(name);
    if (text === undefined) return fallback;
    if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
    this.warnIgnored(name, text, 'a whole number from 1 to 999999999');
    return fallback;
  }

  parseNumber(name: string, max = Infinity): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const value = Number(text);
    if (value >= 0 && value <= max) return value;
    this.warnIgnored(name, text, max === Infinity ? 'a number of at least 0' : `a number from 0 to ${max}`);
    return undefined;
  }

  /** The variable for spans takes precedence over the one for all signals. */
  attributeLimit(suffix: string): number | undefined {
    return this.parseNumber(`OTEL_SPAN_ATTRIBUTE_${suffix}`) ?? this.parseNumber(`OTEL_ATTRIBUTE_${suffix}`);
  }

  /**
   * The SDK would cut a value at a `;`, and drop a malformed header in silence. The warning does not quote the header,
   * because headers hold secrets.
   */
  headers(name: string): Record<string, string> {
    const headers: Record<string, string> = {};
    for (const [index, entry] of (this.text(name)?.split(',') ?? []).entries()) {
      const [header = '', value = ''] = entry.split(/=(.*)/s);
      if (headerEntryPattern.test(entry) && !strayPercentPattern.test(entry))
        headers[header.trim()] = percentDecoded(value.trim());
      else if (entry.trim() !== '')
        this.logger.warn({}, `${name}: entry ${index + 1} is ignored: it must be name=value with percent encoding`);
    }
    return headers;
  }

  /** Returns undefined if the file is not named or cannot be read. The SDK warns of the latter. */
  readFileVariable(suffix: string): Buffer | undefined {
    try {
      return readFileSync(this.text(this.exporterVariable(suffix)) ?? '');
    } catch {
      return undefined;
    }
  }

  private warnIgnored(name: string, text: string, expected: string): void {
    this.logger.warn({}, `${name}=${text} is not supported, and is ignored: use ${expected}`);
  }
}

/** Every span has a sampled parent, so each `parentbased_` sampler keeps them all. */
function sampleRatioOf(variables: OtelVariables): number {
  const [sampler] = variables.parseChoices('OTEL_TRACES_SAMPLER', samplers);
  if (sampler === 'traceidratio') return variables.parseNumber('OTEL_TRACES_SAMPLER_ARG', 1) ?? 1;
  return sampler === 'always_off' ? 0 : 1;
}

/** Returns undefined if tracing is off. */
export function traceSettingsOf(env: Environment, logger: Logger): SpanExportSettings | undefined {
  const variables = new OtelVariables(env, logger);
  if (variables.parseChoices('OTEL_SDK_DISABLED', ['true', 'false']).includes('true')) return undefined;
  const exporters = variables.parseChoices('OTEL_TRACES_EXPORTER', ['otlp', 'none']);
  const name = variables.exporterVariable('ENDPOINT');
  const endpoint = variables.text(name) ?? (exporters.includes('otlp') ? defaultEndpoint : undefined);
  if (endpoint === undefined || exporters.includes('none')) return undefined;
  const url = name.includes('_TRACES_') ? endpoint : `${endpoint.replace(/\/$/, '')}/v1/traces`;
  // The SDK would log the text with its password, and send the spans to its default address.
  if (!/^https?:\/\//i.test(url) || !URL.canParse(url)) {
    logger.warn({}, `${name} is not an http:// or https:// URL: no spans are exported`);
    return undefined;
  }
  return {
    headers: {
      ...variables.headers('OTEL_EXPORTER_OTLP_HEADERS'),
      ...variables.headers('OTEL_EXPORTER_OTLP_TRACES_HEADERS'),
    },
    // These options replace all of the SDK's own, including the certificates.
    agent: {
      // The SDK would follow HTTP_PROXY even without NODE_USE_ENV_PROXY, unlike the rest of the process.
      proxyEnv: proxyOptions()?.proxyEnv,
      keepAlive: true,
      ca: variables.readFileVariable('CERTIFICATE'),
      cert: variables.readFileVariable('CLIENT_CERTIFICATE'),
      key: variables.readFileVariable('CLIENT_KEY'),
    },
    // Node.js would refuse a password with a `%` that encodes nothing.
    url: url.replace(/^\w+:\/\/[^/]*@/, (login) => login.split(strayPercentPattern).join('%25')),
    protocol: variables.parseChoices(variables.exporterVariable('PROTOCOL'), protocols)[0] ?? protocols[0],
    sampleRatio: sampleRatioOf(variables),
    // Spans have no events or links, so the limits of those do not matter.
    spanLimits: {
      attributeCountLimit: variables.attributeLimit('COUNT_LIMIT') ?? Infinity,
      attributeValueLengthLimit: variables.attributeLimit('VALUE_LENGTH_LIMIT') ?? Infinity,
    },
    batchOptions: {
      scheduledDelayMillis: variables.parseCount('OTEL_BSP_SCHEDULE_DELAY', 2000),
      exportTimeoutMillis: variables.parseCount('OTEL_BSP_EXPORT_TIMEOUT', 30_000),
      maxQueueSize: variables.parseCount('OTEL_BSP_MAX_QUEUE_SIZE', 4096),
      maxExportBatchSize: variables.parseCount('OTEL_BSP_MAX_EXPORT_BATCH_SIZE', 512),
    },
  };
}

/** Returns undefined if tracing is off. It takes no environment, because the SDK always reads that of the process. */
export async function startTracing(deps: SpanExportDeps & { readonly clock: Clock }): Promise<Tracing | undefined> {
  const { clock, logger } = deps;
  const settings = traceSettingsOf(process.env, logger);
  if (settings === undefined) return undefined;
  const { createSpanRecorder } = await import('./opentelemetry.js');
  const { recordSpan, shutDown } = createSpanRecorder(settings, deps);
  const stop = (): Promise<void> =>
    new Promise((resolve) => {
      const timer = clock.after(shutdownFlushTimeoutMs, resolve);
      void shutDown()
        .catch((error: unknown) =>
          logger.warn(
            { error: messageOf(error) },
            'could not export the last trace spans: they are dropped; no action is needed',
          ),
        )
        .then(() => {
          timer.cancel();
          resolve();
        });
    });
  return { record: recordSpan, stop };
}
