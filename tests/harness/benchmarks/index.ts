export { catalogue, selectWorkloads } from './catalogue.js';
export { drawChart } from './charts.js';
export { sourcesOfRelease } from './debian-sources.js';
export {
  formatBenchmarksPage,
  formatPerformanceSummary,
  formatReadmeTable,
} from './docs-page.js';
export { findBestSetting } from './driver-setting.js';
export { GrpcConnection } from './etcd/grpc-connection.js';
export * as etcdMessages from './etcd/messages.js';
export { RequestHeaders } from './etcd/request-headers.js';
export { parseCompareFlags } from './options.js';
export { formatTables } from './report.js';
export { type BenchmarkComparison, parseComparison, ResultCollector } from './results.js';
export { ServerProcesses } from './server-processes.js';
export { isAtLeastVersion } from './server-programs.js';
export { groupByShardCount } from './session.js';
export { replaceGeneratedText } from './shared/pages.js';
export { medianRangeOf, ratioOf } from './shared/statistics.js';
