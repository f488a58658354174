// Command lambda is a handler with aws-lambda-go. test/e2e/realclients/lambda_test.go describes what it must
// do. With the argument "windows", it prints the sum of each window's records.
package main

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "windows" {
		lambda.Start(sum)
	}
	lambda.Start(handle)
}

func handle(event events.KinesisEvent) (response events.KinesisEventResponse, err error) {
	for _, r := range event.Records {
		switch data := string(r.Kinesis.Data); {
		case data == "poison":
			response.BatchItemFailures = []events.KinesisBatchItemFailure{{ItemIdentifier: r.Kinesis.SequenceNumber}}
			return response, nil
		case data == "crash" && os.Mkdir(os.Getenv("CRASHED"), 0o700) == nil:
			panic("crash")
		}
		fmt.Printf("handled %s %x\n", r.Kinesis.PartitionKey, r.Kinesis.Data)
	}
	return response, nil
}

func sum(event events.KinesisTimeWindowEvent) (response events.KinesisTimeWindowEventResponse, err error) {
	total, _ := strconv.Atoi(event.State["sum"]) // a window starts without it
	for _, r := range event.Records {
		// The type reads the time as a float, which can be a little too early.
		at := r.Kinesis.ApproximateArrivalTimestamp.Round(time.Millisecond)
		if at.Before(event.Window.Start.Time) || !at.Before(event.Window.End.Time) {
			fmt.Println("outside its window:", at, event.Window)
		}
		n, err := strconv.Atoi(string(r.Kinesis.Data))
		if err != nil {
			return response, err
		}
		total += n
	}
	if event.IsFinalInvokeForWindow {
		fmt.Println("window", total)
	}
	response.State = map[string]string{"sum": strconv.Itoa(total)}
	return response, nil
}
