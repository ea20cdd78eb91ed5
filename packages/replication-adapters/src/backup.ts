/**
 * Backups of a group, or of one node's store, full and incremental.
 *
 * @packageDocumentation
 */
export { backup, type BackupOptions } from './backup/backup.js';
export { type BackupPoint, listBackups, pruneBackups } from './backup/catalog.js';
export type { NodeData } from './backup/consensus.js';
export { restore, type RestoreOptions, type VerifiedBackup, verifyBackup } from './backup/restore.js';
export { BackupError, type BackupErrorCode } from './backup/series.js';
export { folderStorage } from './backup/folder-storage.js';
export type { BackupStorage } from './backup/storage.js';
export type { BackupSource } from './backup/subject.js';
