// What bindings-node/lib uses that exists only after a native build or inside a bundler.
declare module '*.node'
declare module 'quorlock-*'
declare module '!!*'
declare const __webpack_require__: unknown
