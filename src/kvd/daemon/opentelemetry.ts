/**
 * Exports spans with OpenTelemetry's SDK and OTLP exporters. No other file imports them, and this one is loaded on
 * demand. An unreachable collector costs only the spans: their queue is bounded, and no request waits for it.
 */
import type { AgentOptions } from 'node:https';
import { DiagLogLevel, diag, ROOT_CONTEXT, SpanKind, SpanStatusCode, TraceFlags, trace } from '@opentelemetry/api';
import { ExportResultCode } from '@opentelemetry/core';
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import {
  detectResources,
  resourceAttributesEnvDetector,
  resourceFromAttributes,
  serviceNameEnvDetector,
} from '@opentelemetry/resources';
import {
  BatchSpanProcessor,
  type SpanExporter,
  type SpanLimits,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import type { Logger } from '../../base/index.js';
import type { Span } from '../../gateway/api/index.js';

/** The SDK may repeat a warning with each batch, and a collector chooses the text of some. */
const maxWarnings = 32;

export type SpanExportSettings = {
  /** It may contain a password. */
  readonly url: string;
  readonly protocol: 'http/json' | 'http/protobuf';
  readonly headers: Record<string, string>;
  readonly agent: AgentOptions;
  /** The share of traces whose spans are exported, from 0 to 1. */
  readonly sampleRatio: number;
  readonly spanLimits: SpanLimits;
  readonly batchOptions: Omit<ConstructorParameters<typeof BatchSpanProcessor>[0], 'exporter'>;
};

export type SpanExportDeps = {
  readonly logger: Logger;
  readonly nodeId: string;
  readonly cluster: string;
  readonly version: string;
};

/** Logs each of the SDK's warnings once. Those that differ only in numbers count as one. */
function installSdkWarningLogger(logger: Logger): void {
  const loggedWarnings = new Set<string>();
  const warn = (...args: readonly unknown[]): void => {
    const message = args.filter((part) => typeof part === 'string').join(' ');
    const kind = message.replace(/\d+/g, '');
    if (loggedWarnings.has(kind) || loggedWarnings.size >= maxWarnings) return;
    loggedWarnings.add(kind);
    logger.warn({ advice: 'only tracing is affected: check the OTEL_ variables' }, `OpenTelemetry: ${message}`);
  };
  // The SDK discards a malformed OTEL_RESOURCE_ATTRIBUTES with a mere debug message.
  const debug = (message: string): void => {
    if (message.startsWith('ResourceAttributesEnvDetector failed')) warn(message);
  };
  const ignore = (): void => {};
  diag.setLogger(
    { error: warn, warn, info: ignore, debug, verbose: ignore },
    { logLevel: DiagLogLevel.DEBUG, suppressOverrideMessage: true },
  );
}

/** Logs only the first of consecutive failures, because a collector may be down for a long time. */
function createExporter({ url, protocol, headers, agent }: SpanExportSettings, logger: Logger): SpanExporter {
  const options = { url, headers, httpAgentOptions: agent };
  const exporter = protocol === 'http/json' ? new JsonExporter(options) : new ProtobufExporter(options);
  const { origin, pathname } = new URL(url);
  let hasFailed = false;
  return {
    export: (spans, done) =>
      exporter.export(spans, ({ code, error }) => {
        const isFailure = code !== ExportResultCode.SUCCESS;
        if (isFailure && !hasFailed) {
          // The error of a name whose addresses all fail has only a code. That of a malformed header quotes it.
          const errorCode = (error as NodeJS.ErrnoException | undefined)?.code;
          const reason = errorCode === 'ERR_INVALID_HTTP_TOKEN' ? 'a header is malformed' : error?.message || errorCode;
          logger.warn(
            { to: origin + pathname, error: reason },
            'could not export trace spans: they are dropped. Requests are not affected; check the collector and its address',
          );
        }
        hasFailed = isFailure;
        // The processor does nothing with a failure but log it.
        done({ code: ExportResultCode.SUCCESS });
      }),
    shutdown: () => exporter.shutdown(),
  };
}

export function createSpanRecorder(settings: SpanExportSettings, { logger, nodeId, cluster, version }: SpanExportDeps) {
  installSdkWarningLogger(logger);
  const defaults = resourceFromAttributes({
    'service.name': 'ringraft',
    'service.version': version,
    'service.instance.id': `${cluster}/${nodeId}`,
  });
  const provider = new TracerProvider({
    resource: defaults.merge(detectResources({ detectors: [resourceAttributesEnvDetector, serviceNameEnvDetector] })),
    sampler: new TraceIdRatioBasedSampler(settings.sampleRatio),
    spanLimits: settings.spanLimits,
    spanProcessors: [new BatchSpanProcessor({ ...settings.batchOptions, exporter: createExporter(settings, logger) })],
  });
  const tracer = provider.getTracer('ringraft', version);
  const recordSpan = ({ parent, name, bucket, beganAtMs, tookMs, error }: Span): void => {
    const callerContext = trace.setSpanContext(ROOT_CONTEXT, {
      ...parent,
      traceFlags: TraceFlags.SAMPLED,
      isRemote: true,
    });
    const attributes = { 'db.system.name': 'ringraft', 'db.operation.name': name, 'db.namespace': bucket };
    const options = { kind: SpanKind.SERVER, startTime: beganAtMs, attributes };
    const span = tracer.startSpan(`${name} ${bucket}`.trim(), options, callerContext);
    // Only the error's code is exported, because its message may quote a key or a value.
    if (error !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message: error.replace(/:.*/s, '') });
    span.end(beganAtMs + tookMs);
  };
  return { recordSpan, shutDown: (): Promise<void> => provider.shutdown() };
}
