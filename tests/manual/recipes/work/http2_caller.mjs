// Posts to the origin and path in its arguments over HTTP/2, and prints the reply. Any input cancels the request, but keeps the connection.
import { connect, constants } from 'node:http2'

const [origin, path] = process.argv.slice(2)
const session = connect(origin)
const request = session.request({ ':method': 'POST', ':path': path }).end()
request.on('response', (headers) => console.log(`status ${headers[':status']}`))
request.on('data', (chunk) => process.stdout.write(chunk))
request.on('end', () => console.log('complete'))
process.stdin.once('data', () => {
  // The server answers a later request only after it has seen the cancellation.
  request.close(constants.NGHTTP2_CANCEL, () => session.request({ ':path': '/missing' }).on('response', () => console.log('cancelled')))
})
