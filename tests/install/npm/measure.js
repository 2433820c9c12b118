// Measures the time from start() to a ready broker. Run it in a project that has the package installed.
const RUNS = 30

async function main() {
  let began = performance.now()
  const { start } = require('chronik')
  console.log(`require: ${(performance.now() - began).toFixed(1)} ms`)
  const times = []
  for (let run = 0; run < RUNS; run++) {
    began = performance.now()
    const broker = await start()
    times.push(performance.now() - began)
    await broker.stop()
  }
  const first = times[0].toFixed(1)
  times.sort((a, b) => a - b)
  const [minimum, median, maximum] = [0, RUNS / 2, RUNS - 1].map((at) => times[at].toFixed(1))
  console.log(`start(): first ${first} ms; of ${RUNS}: minimum ${minimum}, median ${median}, maximum ${maximum} ms`)
}

main()
