/** Marks the values that are sets of flags. It is the same in every copy of this package. */
export const FLAG_SET: unique symbol = Symbol.for('@quorate/config-and-naming#FlagSet');
