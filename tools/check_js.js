'use strict'
// Type-checks the Node package's JavaScript with bindings-node/tsconfig.json. tsc also reports on every imported file, so this script
// drops the errors of the files that .oxlintrc.json exempts.
const { createRequire } = require('node:module')
const { join } = require('node:path')

const root = join(__dirname, '..')
const nodePackage = join(root, 'bindings-node')
/** @type {typeof import('../bindings-node/node_modules/@typescript/typescript6')} */
const ts = createRequire(join(nodePackage, 'package.json'))('@typescript/typescript6')

/** @param {string} path a JSON file that may have comments */
function readConfig(path) {
  const { config, error } = ts.readConfigFile(path, ts.sys.readFile)
  if (error) throw new Error(`cannot read ${path}: ${ts.flattenDiagnosticMessageText(error.messageText, '\n')}`)
  return config
}

/** @param {string} pattern `folder/file` or `folder/{file,file}` */
function expand(pattern) {
  const [folder = '', names = ''] = pattern.split(/[{}]/)
  return names.split(',').map((name) => join(root, folder, name))
}

const exempt = new Set(readConfig(join(root, '.oxlintrc.json')).ignorePatterns.flatMap(expand))
const { fileNames, options, errors } = ts.parseJsonConfigFileContent(readConfig(join(nodePackage, 'tsconfig.json')), ts.sys, nodePackage)
const checked = fileNames.filter((name) => !exempt.has(name))
const program = ts.createProgram(checked, options)
const problems = [...errors, ...checked.flatMap((name) => ts.getPreEmitDiagnostics(program, program.getSourceFile(name)))]

if (problems.length > 0) {
  console.error(ts.formatDiagnostics(problems, { getCanonicalFileName: String, getCurrentDirectory: () => root, getNewLine: () => '\n' }))
  process.exit(1)
}
console.log(`ok checkJs: ${checked.length} files`)
