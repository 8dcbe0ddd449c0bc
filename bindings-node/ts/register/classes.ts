/**
 * Lets a driver's class construct our connections for some arguments.
 *
 * Such a connection inherits from the class that the application named, so `instanceof`, subclasses
 * and added methods work. An extra prototype in front of that class holds our methods.
 */

export type Class = new (...args: any[]) => any;

/** Marks the extra prototypes. */
const REDIRECTED = Symbol("redirected");

export function isRedirected(value: unknown): boolean {
  return REDIRECTED in Object(value);
}

/**
 * Wraps `Plain`. `redirect` returns the arguments for our class, or nothing to use `Plain`.
 * `load` returns our class, and is called when it is first needed.
 */
export function redirectClass(
  Plain: Class,
  load: () => Class,
  redirect: (...args: any[]) => unknown[] | undefined,
): Class {
  let Ours: Class | undefined;
  const targets = new WeakMap<Function, Function>();
  const construct = (args: unknown[], Named: Function): object => {
    if (Ours === undefined) {
      Ours = load();
      acceptInstances(Ours, isRedirected);
    }
    if (!targets.has(Named)) targets.set(Named, combine(Named, Plain, Ours));
    return Reflect.construct(Ours, args, targets.get(Named)!);
  };
  const proxy: Class = new Proxy(Plain, {
    construct(_, args, target) {
      const [ours, Named] = [redirect(...args), target === proxy ? Plain : target];
      return ours ? construct(ours, Named) : Reflect.construct(Plain, args, Named);
    },
    apply(_, self, args) {
      const ours = redirect(...args);
      return ours ? construct(ours, Plain) : Reflect.apply(Plain, self, args);
    },
  });
  Reflect.set(Plain.prototype, "constructor", proxy);
  return proxy;
}

/** Makes `instanceof Base` also true for the values that `accepts` selects. */
export function acceptInstances(Base: Function, accepts: (value: unknown) => boolean): void {
  const inherits = Function.prototype[Symbol.hasInstance];
  Reflect.defineProperty(Base, Symbol.hasInstance, {
    value(this: Function, value: unknown) {
      return inherits.call(this, value) || (this === Base && accepts(value));
    },
  });
}

/** A `new.target` whose instances have the members of `Ours` that `Named` does not override. */
function combine(Named: Function, Plain: Class, Ours: Class): Function {
  const overridden = members(Named.prototype, Plain.prototype);
  const prototype = Object.create(Named.prototype, { [REDIRECTED]: { value: true } });
  for (const [key, ours] of members(Ours.prototype, Object.prototype)) {
    if (key === "constructor") continue;
    if (!overridden.has(key)) Object.defineProperty(prototype, key, ours);
    if (Named !== Plain) supportSuper(Plain.prototype, key, ours.value);
  }
  return Object.assign(function () {}, { prototype });
}

/** `super.method()` in a subclass looks in the driver's prototype, whatever `this` is. */
function supportSuper(prototype: object, key: PropertyKey, ours: unknown): void {
  const plain = Object.getOwnPropertyDescriptor(prototype, key)?.value;
  if (typeof plain !== "function" || typeof ours !== "function" || isRedirected(plain)) return;
  function either(this: object, ...args: unknown[]): unknown {
    return Reflect.apply(isRedirected(this) ? ours : plain, this, args);
  }
  Reflect.set(prototype, key, Object.assign(either, { [REDIRECTED]: true }));
}

/** The properties of a prototype chain, up to but excluding `end`. */
function members(start: object | null, end: object): Map<PropertyKey, PropertyDescriptor> {
  if (start === null || start === end) return new Map();
  const found = members(Object.getPrototypeOf(start), end);
  for (const key of Reflect.ownKeys(start)) {
    found.set(key, Object.getOwnPropertyDescriptor(start, key)!);
  }
  return found;
}
