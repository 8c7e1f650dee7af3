// A language model that the test drives: each line of the input is a word. "end" ends the answer, and "flood" makes it endless.
import { createInterface } from 'node:readline'
import { setImmediate as nextTurn } from 'node:timers/promises'

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

export async function* model() {
  try {
    for (;;) {
      console.log('thinking')
      const { value: word } = await lines.next()
      if (word === 'end') return
      while (word === 'flood') yield await nextTurn('x'.repeat(65_536))
      yield word
    }
  } finally {
    console.log('stopped')
  }
}
