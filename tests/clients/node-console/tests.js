// @ts-check
// Runs all browser tests in one process, which shares the browser and the nodes. ONLY=records runs one file.

for (const name of process.env.ONLY?.split(',') ?? ['pages', 'cluster', 'manage', 'records', 'proxy', 'sso']) require(`./${name}.js`)
