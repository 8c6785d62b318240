/** Displays a value as text, JSON or a hex dump. Its content is never interpreted as HTML. */
import type { DisplayValue } from '../../messages/keys.js';
import { bytesText } from '../quantities.js';
import { hexDumpOf } from './hex-text.js';
import { tokenizeJson } from './json-text.js';

function ValueContent({ type, data }: DisplayValue) {
  if (type === 'bytes') return <>{hexDumpOf(data)}</>;
  if (type === 'text') return <>{data}</>;
  return (
    <>
      {tokenizeJson(data).map((token, index) =>
        token.type === 'plain' ? (
          token.text
        ) : (
          <span key={index} class={token.type}>
            {token.text}
          </span>
        ),
      )}
    </>
  );
}

export function ValueView({ value, downloadUrl }: { readonly value: DisplayValue; readonly downloadUrl: string }) {
  return (
    <div class="value">
      {value.bytes === 0 ? <p class="quiet">The value is empty.</p> : null}
      <pre class={value.type}>
        <ValueContent {...value} />
      </pre>
      {value.isCut ? (
        <p class="quiet">
          Only the beginning of this value ({bytesText(value.bytes)}) is shown.{' '}
          <a href={downloadUrl}>Download all of it</a>
        </p>
      ) : null}
    </div>
  );
}
