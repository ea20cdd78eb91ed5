export declare function checkCommands(modules: string, name: string, folder?: string): void;
