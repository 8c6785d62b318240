/** Tables and charts for the pages under docs. Only the text between two markers of a page is generated. */
import { usageError } from './options.js';

const endMarker = '<!-- end of figures -->';

/** Returns the page with the text between the markers of that command replaced. */
export function replaceGeneratedText(page: string, generatedText: string, command = 'bench:compare -- --docs'): string {
  const beginMarker = `<!-- figures: written by ${command} -->`;
  const from = page.indexOf(beginMarker);
  const to = page.indexOf(endMarker, from);
  if (from < 0 || to < from) throw usageError(`the page has no place for figures (${beginMarker})`);
  return `${page.slice(0, from + beginMarker.length)}\n\n${generatedText.trim()}\n\n${page.slice(to)}`;
}

export const markdownTable = (headers: readonly string[], rows: readonly (readonly string[])[]): string =>
  [
    `| ${headers.join(' | ')} |`,
    `|${headers.map((_, index) => (index === 0 ? '---|' : '--:|')).join('')}`,
    ...rows.map((cells) => `| ${cells.join(' | ')} |`),
  ].join('\n');

/** Returns an SVG document. `option` describes the chart to ECharts. */
export async function renderChart(width: number, height: number, option: object): Promise<string> {
  const chart = (await import('echarts')).init(null, null, { renderer: 'svg', ssr: true, width, height });
  chart.setOption({ animation: false, backgroundColor: '#ffffff', ...option });
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}
