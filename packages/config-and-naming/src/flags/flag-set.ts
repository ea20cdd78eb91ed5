/** Marks the values that are sets of flags. A symbol, because they pass through the user's schemas among values of any shape. */
export const FLAG_SET: unique symbol = Symbol.for('@quorate/config-and-naming#FlagSet');
