'use strict'
// The scenario steps for `getOrRun` (the format: ../../tests/conformance/README.md).

class GetOrRunSteps {
  #store = new Map()

  has(verb) {
    return verb === 'get-or-run' || verb === 'calls'
  }

  async call(client, verb, [name, ...rest], lockOptions) {
    if (!this.#store.has(name)) this.#store.set(name, { value: undefined, reads: 0, makes: 0 })
    const entry = this.#store.get(name)
    if (verb === 'calls') return `${entry.reads},${entry.makes}`

    const isOwn = (word) => /^(make|after|ends)=/.test(word)
    const { make: text, after, ends } = Object.fromEntries(rest.filter(isOwn).map((word) => word.split(/=(.*)/s)))
    const own = new Error('of make')
    const read = () => {
      entry.reads++
      return entry.value
    }
    const make = async () => {
      entry.makes++
      if (after) await client.withLock(after, () => {})
      if (ends === 'fails') throw own
      if (ends !== 'unstored') entry.value = text
      return text
    }
    const options = lockOptions(rest.filter((word) => !isOwn(word)))
    return await client.getOrRun(name, options, read, make).catch((error) => (error === own ? 'failed' : Promise.reject(error)))
  }
}

module.exports = { GetOrRunSteps }
