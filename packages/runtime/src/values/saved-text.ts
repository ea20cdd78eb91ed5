/** The text of a file in UTF-8, without a byte order mark, and with line feeds as its line ends. Undefined for other bytes. */
export function savedText(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    // No text file has a NUL, but ASCII that was saved as UTF-16 is valid UTF-8 that is full of them.
    return text.includes('\0') ? undefined : text.replaceAll(/\r\n?/g, '\n');
  } catch {
    return undefined;
  }
}
