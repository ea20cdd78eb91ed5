// A chart of horizontal bars as SVG, readable on light and dark pages.
const [LABELS, BARS, VALUES, LINE] = [300, 320, 50, 22];

const escaped = (text) => text.replace(/[<>&]/g, (sign) => `&#${sign.charCodeAt(0)};`);

/** `bars` are pairs of a name and a number as text; the one named `marked` stands out. */
export function barChart(bars, marked) {
  const most = Math.max(...bars.map(([, value]) => Number(value)));
  const lines = bars.map(([name, value], at) => {
    const [top, width] = [8 + at * LINE, Math.round((BARS * Number(value)) / most)];
    return (
      `<text x="${LABELS - 8}" y="${top + 13}" text-anchor="end">${escaped(name)}</text>` +
      `<rect x="${LABELS}" y="${top}" width="${width}" height="16" fill="${name === marked ? '#2563eb' : '#9ca3af'}"/>` +
      `<text x="${LABELS + width + 6}" y="${top + 13}">${value}</text>`
    );
  });
  const [width, height] = [LABELS + BARS + VALUES, bars.length * LINE + 10];
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="13" fill="#111827">
<rect width="100%" height="100%" rx="4" fill="#fff"/>
${lines.join('\n')}
</svg>
`;
}
