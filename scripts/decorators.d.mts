export declare function hasDecorators(code: string): boolean;
