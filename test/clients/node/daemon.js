// One worker of a consumer application built with aws-kcl, the KCL for Node.js.
// That runs the MultiLangDaemon, a Java program, which starts processor.js for
// each shard. The environment variables and the output of this program are those
// of ../java/kcl/src/main/java/Worker.java. It exits when its standard input is
// closed.
const { execFileSync, spawn } = require("child_process");
const fs = require("fs");
const net = require("net");
const os = require("os");
const path = require("path");

const { APPLICATION, DEFAULTS, DYNAMODB, ENDPOINT, RETRIEVAL, STREAM, WORKER } = process.env;
const dir = fs.mkdtempSync(path.join(os.tmpdir(), "shardstream-kcl-"));
process.on("exit", () => fs.rmSync(dir, { recursive: true }));

const events = path.join(dir, "events");
execFileSync("mkfifo", [events]);
// Opened with r+, the pipe doesn't end when the last processor closes it. Read as
// a socket, it doesn't keep Node.js from exiting.
new net.Socket({ fd: fs.openSync(events, "r+"), writable: false }).pipe(process.stdout);

const properties = path.join(dir, "kcl.properties");
fs.writeFileSync(properties, `
executableName = ${process.execPath} ${path.join(__dirname, "processor.js")}
processingLanguage = nodejs
streamName = ${STREAM}
applicationName = ${APPLICATION}
workerId = ${WORKER}
AwsCredentialsProvider = EnvironmentVariableCredentialsProvider
regionName = us-east-1
kinesisEndpoint = ${ENDPOINT}
dynamoDBEndpoint = ${DYNAMODB}
cloudWatchClient.endpointOverride = ${ENDPOINT}
` + (DEFAULTS ? "" : `initialPositionInStream = TRIM_HORIZON
retrievalMode = ${RETRIEVAL === "fanout" ? "FANOUT" : "POLLING"}
failoverTimeMillis = 5000
shardSyncIntervalMillis = 5000
parentShardPollIntervalMillis = 1000
`));

const jars = path.join(__dirname, "..", "java", "multilang", "target", "lib", "*");
const daemon = spawn("java", [
  "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars,
  "software.amazon.kinesis.multilang.MultiLangDaemon", "--properties-file", properties,
], { stdio: ["ignore", process.stderr, process.stderr], env: { ...process.env, EVENTS: events } });
let asked = false;
daemon.on("exit", (status, signal) => process.exit(asked ? 0 : status ?? signal ? 1 : 0));
process.stdin.resume().on("end", () => { asked = true; daemon.kill(); });
