// Refines the generated types of `openapi.ts` where the page knows more than the description says.

/** `T` with narrower types for some fields. Fails to compile if `T` lacks one of them, or does not allow its type. */
export type Narrow<T, Fields extends Within<T, Fields>> = Omit<T, keyof Fields> & Fields;

type Within<T, Fields> = { [Name in keyof Fields]: Name extends keyof T ? Frozen<T[Name]> : never };

/** Also accepts the read-only arrays of the page. */
type Frozen<T> = T extends object ? { readonly [Name in keyof T]: Frozen<T[Name]> } : T;

/** `T` in an answer that always has values for these fields. */
export type Present<T, Names extends keyof T> = Omit<T, Names> & { [Name in Names]-?: NonNullable<T[Name]> };
