// The four queues. The web process imports only this file of the background work.
import { declareTask } from 'quorate';

/** A new file may get the id of a deleted one, but not its version. So a task that ends late cannot write for the new file. */
export interface AssetVersion {
  readonly assetId: string;
  readonly version: number;
}

/** Reads an upload, and begins the work that it needs. */
export const metadata = declareTask<AssetVersion, { kind: 'photo' | 'video'; bytes: number }>('metadata');
export const thumbnail = declareTask<AssetVersion>('thumbnail');
/** Its progress is in percent. */
export const transcode = declareTask<AssetVersion, unknown, number>('transcode', {
  limit: { total: 2 },
});
/** Tells the owner that a video is ready. */
export const mail = declareTask<{ assetId: string; to: string }>('mail');

/** An asset has at most one task in each queue. */
export const idOf = (queue: { readonly name: string }, assetId: string): string => `${queue.name}/${assetId}`;

export const redact = (text: string): string => text.replaceAll(/[\w.+-]+@[\w.-]+/g, '(address)');
