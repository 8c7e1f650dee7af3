'use strict'
// Prints the public names of the package in the given folder, one a line.
// Usage: node node_api.js declared FOLDER   what the declaration files export, with members, options and string literals
//        node node_api.js loaded FOLDER     what `require` and `import` return, with the classes' members
const { createRequire } = require('node:module')
const { dirname, join } = require('node:path')
const { pathToFileURL } = require('node:url')

// Deep enough for class, method, options object and option.
const MAX_DEPTH = 3
const [mode, folder] = process.argv.slice(2)
const entries = Object.entries(require(join(folder, 'package.json')).exports).flatMap(([path, conditions]) =>
  typeof conditions === 'string'
    ? []
    : ['require', 'import'].map((how) => ({ name: `${how}('quorlock${path.slice(1)}')`, how, ...(conditions[how] ?? conditions) })),
)

function declared() {
  const ts = createRequire(join(__dirname, '../../bindings-node/package.json'))('@typescript/typescript6')
  const options = { module: ts.ModuleKind.Node16, strict: true, types: [], lib: ['lib.es2022.d.ts', 'lib.esnext.disposable.d.ts'] }
  const program = ts.createProgram(entries.map(({ types }) => join(folder, types)), options)
  const checker = program.getTypeChecker()
  const isInPackage = (node) => node !== undefined && dirname(node.getSourceFile().fileName) === folder
  const isOurs = (symbol) => symbol.declarations?.some(isInPackage)
  const nameOf = (symbol) => symbol.name.replace(/^__(@\w+)@\d+$/, '$1') // `[Symbol.dispose]` becomes `@dispose`

  // Types refer to each other, and generic ones can expand without end, so the depth is limited.
  function walk(path, type, depth) {
    if (type.isStringLiteral()) return console.log(`${path} '${type.value}'`)
    if (type.isUnion()) return type.types.forEach((member) => walk(path, member, depth))
    if (depth > MAX_DEPTH) return
    // A class is listed under its own name.
    if (depth > 0 && type.symbol?.flags & ts.SymbolFlags.Class) return
    for (const member of type.getProperties().filter(isOurs)) {
      const name = `${path}.${nameOf(member)}`
      console.log(name)
      walk(name, checker.getTypeOfSymbol(member), depth + 1)
    }
    for (const { parameters, declaration } of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      if (!isInPackage(declaration)) continue
      const required = declaration.parameters.filter((parameter) => !checker.isOptionalParameter(parameter) && !parameter.dotDotDotToken)
      for (let count = required.length; count <= parameters.length; count++) console.log(`${path}(${count} arguments)`)
      parameters.forEach((parameter, index) => walk(`${path}(argument ${index + 1})`, checker.getTypeOfSymbol(parameter), depth + 1))
    }
  }

  for (const { name, types } of entries) {
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(join(folder, types))))) {
      if (exported.flags & ts.SymbolFlags.Prototype) continue // `export =` of a class lists it
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
      const path = `${name}.${exported.name}`
      if (symbol.flags & ts.SymbolFlags.Type) {
        console.log(`type ${path}`)
        walk(`type ${path}`, checker.getDeclaredTypeOfSymbol(symbol), 0)
      }
      if (symbol.flags & ts.SymbolFlags.Value) {
        console.log(`value ${path}`)
        walk(`type typeof ${path}`, checker.getTypeOfSymbol(symbol), 0)
      }
      if (symbol.flags & ts.SymbolFlags.Class) {
        const methods = checker.getDeclaredTypeOfSymbol(symbol).getProperties().filter((member) => member.flags & ts.SymbolFlags.Method)
        for (const method of methods.filter(isOurs)) console.log(`value ${path}#${nameOf(method)}`)
      }
    }
  }
}

async function loaded() {
  for (const { name, how, default: file } of entries) {
    const module = how === 'require' ? require(join(folder, file)) : await import(pathToFileURL(join(folder, file)))
    for (const [key, value] of Object.entries(module)) {
      if (value !== undefined) console.log(`value ${name}.${key}`)
      for (let prototype = value?.prototype; prototype; prototype = Object.getPrototypeOf(prototype)) {
        for (const member of Reflect.ownKeys(prototype)) {
          console.log(`value ${name}.${key}#${typeof member === 'symbol' ? member.description.replace(/^\w+\./, '@') : member}`)
        }
      }
    }
  }
}

if (mode === 'declared') declared()
else loaded()
