/** Displays a value as text, JSON or a hex dump. Its content is never interpreted as HTML. */
import type { ShownValue } from '../messages/keys.js';
import { hexText } from './hex-text.js';
import { jsonPieces } from './json-text.js';
import { bytesText } from './quantities.js';

function Content({ type, data }: ShownValue) {
  if (type === 'bytes') return <>{hexText(data)}</>;
  if (type === 'text') return <>{data}</>;
  return (
    <>
      {jsonPieces(data).map((piece, at) =>
        piece.type === 'plain' ? (
          piece.text
        ) : (
          <span key={at} class={piece.type}>
            {piece.text}
          </span>
        ),
      )}
    </>
  );
}

export function Value({ value, file }: { readonly value: ShownValue; readonly file: string }) {
  return (
    <div class="value">
      {value.bytes === 0 ? <p class="quiet">The value is empty.</p> : null}
      <pre class={value.type}>
        <Content {...value} />
      </pre>
      {value.isCut ? (
        <p class="quiet">
          Only the beginning of this value ({bytesText(value.bytes)}) is shown. <a href={file}>Download all of it</a>
        </p>
      ) : null}
    </div>
  );
}
