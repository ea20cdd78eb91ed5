export declare function writePages(name: string, folder: string, options?: { bundled?: boolean }): void;
